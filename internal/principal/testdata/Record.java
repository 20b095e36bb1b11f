// Records what Java and Kafka make of some names: java -cp kafka-clients-4.4.0.jar Record.java > java.tsv
import java.util.HexFormat;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

public class Record {
    static final String[] NAMES = {
        "CN=admin", "CN=Shop, OU=Apps, O=Acme, L=Bonn, ST=NRW, C=DE", "C=DE, O=Acme, CN=reversed", "CN=a, OU=x, OU=y",
        "UID=jo, DC=example, DC=com", "CN=a+OU=b, STREET=Main 1", "EMAILADDRESS=jo@example.com, SERIALNUMBER=7, T=Dr, CN=jo",
        "CN=admin\\,O\\=Acme", "CN=\\#a\\+b\\<c\\>\\;\\\"\\\\#", "CN=\\ \\ a b\\ ", "CN=J\u00fcrgen", "CN=a\\00b", "CN=#020107", "CN=#12023132",
    };
    static final String[] RULES = {
        "DEFAULT", "RULE:^CN=(.*?),OU=Apps.*$/$1/", "RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/L, DEFAULT", "RULE:^CN=([^,]*).*$/$1x/U",
        "RULE:CN=Shop/partial/,RULE:^CN=(\\w+).*/$12/", "RULE:^CN=(\\w+).*/a\\/$1$3/", "RULE:^CN=(?<user>\\w+).*/${user}/",
        "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L", "RULE:CN=(.*?)/$1/", "RULE:(.*)/$1/L",
    };
    static final String[] CLASSES = {
        "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl", "XDigit", "Space", "L", "IsLu", "IsLatin",
    };

    public static void main(String[] args) throws Exception {
        var out = new java.io.PrintStream(System.out, true, "UTF-8");
        for (String name : NAMES) {
            byte[] der = new X500Principal(name).getEncoded();
            out.println("name\t" + HexFormat.of().formatHex(der) + "\t" + new X500Principal(der).getName());
        }
        for (String rules : RULES) {
            for (String name : new String[] {"CN=Shop,OU=Apps,O=Acme", "CN=admin", "O=Acme"}) {
                out.println(apply(rules, name));
            }
        }
        for (String c : CLASSES) {
            out.println(apply("RULE:^\\P{" + c + "}*(\\p{" + c + "}*)[^\\p{" + c + "}]*([\\p{" + c + "}]*).*/$1,$2/", "\u0663\u00e4\u00bfaZ9 $fG\u00c4_\u007f7"));
        }
        for (String rules : new String[] {"RULE:^CN=(\\p{Alnum}+)$/$1/", "RULE:CN=([]\\u0061\\[]+)(.*)/$2/", "RULE:CN=(\\Q[&&\\E)?(&&)?(.*)/$3/"}) {
            out.println(apply(rules, "CN=ann"));
        }
    }

    static String apply(String rules, String name) {
        String user;
        try {
            user = SslPrincipalMapper.fromRules(rules).getName(name);
        } catch (java.io.IOException e) {
            user = "(no match)";
        }
        return "rule\t" + rules + "\t" + name + "\t" + user;
    }
}
