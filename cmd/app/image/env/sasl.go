package env

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// ScramUser is a SCRAM credential that the container creates.
type ScramUser struct {
	fsm.ScramID
	Password fsm.Secret
}

// initialUsersVariable lists SCRAM users, one a line: MECHANISM NAME PASSWORD.
const initialUsersVariable = "SKIFF_INITIAL_USERS"

var scramMechanisms = map[string]fsm.ScramMechanism{sasl.ScramSHA256: fsm.ScramSHA256, sasl.ScramSHA512: fsm.ScramSHA512}

// systemProperty matches what Java replaces in the values of a JAAS file.
var systemProperty = regexp.MustCompile(`\$\{[^}]+\}`)

// credentials are the users that a container gets in other ways than Kafka's keys.
type credentials struct {
	// sections is the content of the JAAS file at path.
	path     string
	sections map[string][]sasl.JAAS
	// clients maps the names of Bitnami's users to their passwords. Brokers log in to each other as broker.
	clients                map[string]string
	broker, brokerPassword string
}

// resolveSASL gives each mechanism of each SASL listener a value of sasl.jaas.config, unless it has one.
func (l *loader) resolveSASL() error {
	users, _ := l.environ.lookup(initialUsersVariable)
	if err := l.addUsers(initialUsersVariable, users); err != nil {
		return err
	}
	listeners := slices.DeleteFunc(l.listeners("listeners"), func(each config.Listener) bool {
		return !slices.Contains([]string{"SASL_PLAINTEXT", "SASL_SSL"}, l.protocol(each.Name))
	})
	if len(listeners) == 0 || l.roles&config.RoleBroker == 0 {
		return nil
	}
	var c credentials
	if err := l.readBitnamiUsers(&c); err != nil {
		return err
	}
	c.path = cmp.Or(config.JAASFile(l.environ), l.bitnamiFile("kafka_jaas.conf"))
	if c.clients != nil || l.bitnamiFile("kafka_jaas.conf") != "" {
		l.setDefault("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512") // Bitnami's default
	}
	if err := l.resolveMissingUsers(&c, listeners); err != nil {
		return err
	}
	if c.path != "" && c.clients != nil && !pathExists(c.path) { // Bitnami's image then uses the variables too
		l.warn("the JAAS file " + c.path + " does not exist, so the users come from KAFKA_CLIENT_USERS")
		c.path = ""
	}
	for _, listener := range listeners {
		for _, mechanism := range l.mechanisms(listener.Name) {
			if err := l.resolveLogin(&c, listener.Name, mechanism); err != nil {
				return err
			}
		}
		l.dropUnusableMechanisms(listener.Name)
	}
	return nil
}

// dropUnusableMechanisms removes PLAIN without users and OAUTHBEARER without signing keys from a listener that has
// other mechanisms. Files enable all mechanisms and configure one. That admits fewer clients, never more.
func (l *loader) dropUnusableMechanisms(listener string) {
	all := l.mechanisms(listener)
	usable := slices.DeleteFunc(slices.Clone(all), func(mechanism string) bool {
		const keys = "sasl.oauthbearer.jwks.endpoint.url"
		if mechanism == sasl.OAuthBearer {
			return !slices.ContainsFunc(slices.Collect(maps.Keys(l.settings)), func(key string) bool { return strings.HasSuffix(key, keys) })
		}
		login, err := sasl.ParseJAAS(l.value(config.FoldKey(config.ScopedKey(listener+"."+mechanism, config.JAASKey))))
		return mechanism == sasl.Plain && err == nil && len(login.Passwords()) == 0
	})
	if len(usable) > 0 && len(usable) < len(all) {
		l.set(config.FoldKey(config.ScopedKey(listener, "sasl.enabled.mechanisms")), strings.Join(usable, ","))
		l.warn("listener " + listener + " offers only " + strings.Join(usable, ", ") +
			", because PLAIN needs users and OAUTHBEARER needs signing keys")
	}
}

// resolveMissingUsers handles listeners that rely on Bitnami's default user. They get SCRAM, which admits no client
// until a user is created. The other listeners work.
func (l *loader) resolveMissingUsers(c *credentials, listeners []config.Listener) error {
	if !l.environ.forBitnami() || c.path != "" || c.clients != nil || l.value("sasl.kerberos.service.name") != "" {
		return nil
	}
	const fix = "set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"
	for _, listener := range listeners {
		if len(l.mechanisms(listener.Name)) > 0 {
			continue
		}
		if listener.Name == l.interBrokerListener() {
			return exit.Usage(fix, "configuration: brokers cannot log in to listener %s, because Bitnami's default password does not apply", listener.Name)
		}
		l.set(config.FoldKey(config.ScopedKey(listener.Name, "sasl.enabled.mechanisms")),
			sasl.ScramSHA256+","+sasl.ScramSHA512)
		l.warn("listener " + listener.Name +
			" admits only SCRAM users that you create, because Bitnami's default password does not apply; " + fix)
	}
	return nil
}

// mechanisms returns the SASL mechanisms of a listener.
// It removes GSSAPI, Kafka's default, from a list that has others too.
func (l *loader) mechanisms(listener string) []string {
	key := config.FoldKey(config.ScopedKey(listener, "sasl.enabled.mechanisms"))
	if l.value(key) == "" {
		key = "sasl.enabled.mechanisms"
	}
	list := config.SplitList(strings.ToUpper(l.value(key)))
	if at := slices.Index(list, "GSSAPI"); at >= 0 && len(list) > 1 {
		list = slices.Delete(list, at, at+1)
		l.set(key, strings.Join(list, ","))
		l.warn(key + " has GSSAPI, which has no effect: Kerberos clients cannot log in")
	}
	return list
}

// resolveLogin configures one mechanism of one listener. As in Kafka, the key wins over the JAAS file.
func (l *loader) resolveLogin(c *credentials, listener, mechanism string) error {
	// Like Bitnami's image, this gives the brokers' own user no access to the other listeners through PLAIN.
	users := maps.Clone(c.clients)
	interBroker := c.broker != "" && listener == l.interBrokerListener()
	if interBroker {
		users[c.broker] = c.brokerPassword
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		l.addUser(mechanism, name, users[name])
	}
	key := config.FoldKey(config.ScopedKey(listener+"."+mechanism, config.JAASKey))
	if l.value(key) != "" || l.value(key+config.SecretFileSuffix) != "" || sasl.LoginModule(mechanism) == "" {
		return nil
	}
	login := sasl.JAAS{Module: sasl.LoginModule(mechanism), Options: map[string]string{}}
	source := config.Source{Kind: config.SourceImage}
	if c.path != "" {
		if err := c.fillFromFile(login, listener); err != nil {
			return err
		}
		if mechanism == sasl.Plain && len(users) > 0 {
			l.warn("KAFKA_CLIENT_USERS has no effect on PLAIN, because its users come from " + c.path)
		}
		source = config.Source{Kind: config.SourceFile, Name: c.path, Line: 1}
	} else if mechanism != sasl.OAuthBearer {
		for name, password := range users {
			login.Options["user_"+name] = password
		}
		if interBroker {
			login.Options["username"], login.Options["password"] = c.broker, c.brokerPassword
		}
	}
	l.put(config.Setting{Key: key, Value: login.Text(), Source: source})
	return nil
}

// interBrokerListener returns the name of the listener for replication, by Kafka's rule.
func (l *loader) interBrokerListener() string {
	name := strings.ToUpper(cmp.Or(l.value("inter.broker.listener.name"), l.value("security.inter.broker.protocol"),
		"PLAINTEXT"))
	listeners := slices.DeleteFunc(l.listeners("listeners"), func(each config.Listener) bool { return each.Name == l.quorumListener() })
	if len(listeners) == 0 ||
		slices.ContainsFunc(listeners, func(each config.Listener) bool { return each.Name == name }) {
		return name
	}
	return listeners[0].Name
}

// fillFromFile copies the options of the section LISTENER.KafkaServer, or else of KafkaServer. As in Kafka, the users
// of PLAIN come only from its own module, but the broker's login may come from any module.
func (c *credentials) fillFromFile(login sasl.JAAS, listener string) error {
	if c.sections == nil {
		data, err := config.ReadBounded(c.path)
		if err == nil {
			c.sections, err = sasl.ParseJAASFile(string(data))
		}
		if err != nil {
			return exit.Usage("mount a readable file with a section KafkaServer { ... };",
				"configuration: JAAS file %s: %v", c.path, err)
		}
	}
	modules := c.sections[strings.ToLower(listener)+".KafkaServer"]
	if modules == nil {
		modules = c.sections["KafkaServer"]
	}
	if modules == nil {
		return exit.Usage("add the section KafkaServer { ... };",
			"configuration: JAAS file %s has no section for listener %s", c.path, listener)
	}
	for _, module := range slices.Backward(modules) { // the first module wins
		if module.Options["username"] != "" {
			login.Options["username"], login.Options["password"] = module.Options["username"], module.Options["password"]
		}
	}
	for _, module := range slices.Backward(modules) {
		if module.Module == login.Module {
			maps.Copy(login.Options, module.Options)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(login.Options)) {
		if systemProperty.MatchString(login.Options[name]) { // the text itself would become the password
			return exit.Usage("write the value itself, or use sasl.jaas.config with a config provider",
				"configuration: JAAS file %s: %s refers to a Java system property, which Skiff does not replace", c.path, name)
		}
	}
	return nil
}

// readBitnamiUsers reads KAFKA_CLIENT_USERS and KAFKA_INTER_BROKER_USER with their passwords. Bitnami's default user
// name applies, but never its default password, which is public.
func (l *loader) readBitnamiUsers(c *credentials) error {
	split := func(list string) []string {
		return strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(",; ", r) })
	}
	names, passwords := split(l.take("client.users")), split(l.take("client.passwords"))
	c.broker, c.brokerPassword = l.take("inter.broker.user"), l.take("inter.broker.password")
	if len(names) == 0 && len(passwords) > 0 {
		names = []string{"user"}
	}
	switch {
	case len(names) != len(passwords):
		return exit.Usage("give each user one password",
			"configuration: KAFKA_CLIENT_USERS has %d users, but KAFKA_CLIENT_PASSWORDS has %d passwords",
			len(names), len(passwords))
	case c.brokerPassword != "":
		c.broker = cmp.Or(c.broker, "user")
	case c.broker != "":
		return exit.Usage("set KAFKA_INTER_BROKER_PASSWORD", "configuration: KAFKA_INTER_BROKER_USER has no password")
	case len(names) > 0:
		c.broker, c.brokerPassword = names[0], passwords[0]
	default:
		return nil
	}
	c.clients = make(map[string]string)
	for i, name := range names {
		c.clients[name] = passwords[i]
	}
	return nil
}

// addUsers adds the users of a text in the format of initialUsersVariable.
func (l *loader) addUsers(source, text string) error {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		fields := strings.SplitN(strings.TrimRight(line, "\r\n"), " ", 3)
		if len(fields) < 3 || scramMechanisms[fields[0]] == 0 || slices.Contains(fields, "") {
			return exit.Usage("write one user a line, such as SCRAM-SHA-512 alice PASSWORD",
				"configuration: a line of %s is invalid", source)
		}
		l.addUser(fields[0], fields[1], fields[2])
	}
	return nil
}

// addUser adds a user if the mechanism is SCRAM. The first password of a user wins.
func (l *loader) addUser(mechanism, name, password string) {
	id := fsm.ScramID{User: name, Mechanism: scramMechanisms[mechanism]}
	if id.Mechanism != 0 && !slices.ContainsFunc(l.result.Users, func(u ScramUser) bool { return u.ScramID == id }) {
		l.result.Users = append(l.result.Users, ScramUser{ScramID: id, Password: fsm.Secret(password)})
	}
}
