#!/bin/sh
# Makes the stores in this directory with the tools that Kafka's documentation uses. The keys protect nothing.
set -eu
rm -f ./*.jks ./*.p12 ./*.pem
key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500"
openssl req -x509 $key -subj /CN=ca -keyout ca.key -out ca.pem
openssl req -x509 $key -subj /CN=node -keyout node.key -out node.crt -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:false
openssl pkcs8 -topk8 -in node.key -passout pass:key-secret | cat - node.crt >encrypted.pem
openssl pkcs12 -export -name node -inkey node.key -in node.crt -certfile ca.pem -passout pass:store-secret -out keystore.p12
keytool -importkeystore -srckeystore keystore.p12 -srcstorepass store-secret -srcalias node \
	-destkeystore keystore.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret
for store in keystore.p12:PKCS12 keystore.jks:JKS truststore.p12:PKCS12 truststore.jks:JKS; do
	keytool -importcert -noprompt -alias CARoot -file ca.pem -keystore "${store%:*}" -storetype "${store#*:}" -storepass store-secret
done
rm ca.key node.key node.crt
