#!/bin/sh
# Makes the stores in this directory with the tools that Kafka's documentation uses. The keys protect nothing.
set -eu
rm -f ./*.jks ./*.jceks ./*.p12 ./*.pem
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

# Every cipher for a PEM key that Kafka reads on Java 17.
for cipher in MD5-DES SHA1-3DES SHA1-RC2-40 SHA1-RC2-128 SHA1-RC4-40 SHA1-RC4-128; do
	openssl pkcs8 -topk8 -v1 PBE-$cipher -provider legacy -provider default -in node.key -passout pass:key-secret | cat - node.crt >key-$cipher.pem
done

# Stores with several kinds of entry. Go cannot parse a negative serial number.
openssl req -x509 $key -subj /CN=other -keyout /dev/null -out other.crt
openssl req -x509 $key -subj /CN=odd -keyout /dev/null -out odd.crt -set_serial -3
cat odd.crt ca.pem >bundle.pem
openssl pkcs12 -export -name node -inkey node.key -in node.crt -certfile ca.pem -passout pass:store-secret -out openssl.p12
cp openssl.p12 mixed.p12
for ca in other odd; do
	keytool -importcert -noprompt -alias $ca -file $ca.crt -keystore mixed.p12 -storepass store-secret
done
convert="-importkeystore -srckeystore mixed.p12 -srcstorepass store-secret -deststorepass store-secret"
keytool $convert -destkeystore mixed-java8.p12 -J-Dkeystore.pkcs12.legacy
keytool $convert -destkeystore mixed.jks -deststoretype JKS
keytool $convert -destkeystore mixed.jceks -deststoretype JCEKS
cp mixed.p12 twokeys.p12
keytool -genkeypair -alias second -keyalg EC -dname CN=second -keystore twokeys.p12 -storepass store-secret
keytool -genseckey -alias secret -keyalg AES -keysize 128 -keystore mixed.p12 -storepass store-secret
rm ./*.key ./*.crt
