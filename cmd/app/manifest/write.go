package manifest

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

// Marshal returns the file of a manifest from [State.Export]. Equal manifests give equal bytes.
func (m *Manifest) Marshal() ([]byte, error) {
	scope := mapping("kinds", flow(sequence(m.Kinds)), "prefix", m.Scopes[0].Prefix)
	doc := mapping("scope", scope)
	if m.AsOf != nil {
		add(doc, "as_of", *m.AsOf)
	}
	for _, k := range m.Kinds {
		if nodes := m.section(k); k == Cluster && len(nodes) == 1 {
			add(doc, k, nodes[0])
		} else {
			add(doc, k, sequence(nodes))
		}
	}
	var text bytes.Buffer
	fmt.Fprintln(&text, firstLine)
	for _, line := range m.Omitted {
		fmt.Fprintln(&text, "# Left out:", human.Printable(line))
	}
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	if err := cmp.Or(encoder.Encode(doc), encoder.Close()); err != nil {
		return nil, fmt.Errorf("write YAML: %w", err)
	}
	fmt.Fprintln(&text, lastLine)
	return []byte(human.PrintableText(text.String())), nil
}

func (m *Manifest) section(k Kind) (nodes []*yaml.Node) {
	switch k {
	case ACLs:
		return aclNodes(slices.SortedFunc(maps.Keys(m.ACLs), CompareACLs))
	case Quotas:
		for _, e := range slices.SortedFunc(maps.Keys(m.Quotas), CompareEntities) {
			nodes = append(nodes, mapping("user", nameOf(e.User), "client_id", nameOf(e.ClientID), "ip", nameOf(e.IP),
				"limits", valuesNode(FormatLimits(m.Quotas[e]))))
		}
	case Users:
		for _, name := range slices.Sorted(maps.Keys(m.Users)) {
			nodes = append(nodes, mapping("name", string(name), "mechanism", m.Users[name].Mechanism))
		}
	case Cluster, Brokers, Topics, Groups:
		for _, r := range slices.SortedFunc(maps.Keys(m.Configs), CompareResources) {
			if KindOf(r) == k {
				nodes = append(nodes, m.resourceNode(r))
			}
		}
	}
	return nodes
}

// CompareResources orders the cluster before the brokers, and these before topics and groups.
func CompareResources(a, b fsm.ConfigResource) int {
	order := cmp.Compare(slices.Index(AllKinds, KindOf(a)), slices.Index(AllKinds, KindOf(b)))
	if order == 0 && KindOf(a) == Brokers {
		order = cmp.Compare(len(a.Name), len(b.Name))
	}
	return cmp.Or(order, cmp.Compare(a.Name, b.Name))
}

// CompareEntities orders quotas by user, client id and IP address. A default comes before the names.
func CompareEntities(a, b fsm.QuotaEntity) int {
	key := func(e fsm.QuotaEntity) string {
		return fmt.Sprintf("%t%s\x00%t%s\x00%s", e.User.Given, e.User.Name, e.ClientID.Given, e.ClientID.Name, e.IP.Name)
	}
	return cmp.Compare(key(a), key(b))
}

func (m *Manifest) resourceNode(r fsm.ConfigResource) *yaml.Node {
	configs := valuesNode(m.Configs[r])
	if KindOf(r) == Brokers {
		return mapping("id", literal(r.Name), "configs", configs)
	}
	var t Topic
	if KindOf(r) == Topics {
		t = m.Topics[r.Name]
	}
	return mapping("name", r.Name, "id", t.ID, "partitions", t.Partitions, "replication_factor", t.ReplicationFactor,
		"configs", configs)
}

// valuesNode returns nil if there are no values.
func valuesNode(values map[string]string) *yaml.Node {
	if len(values) == 0 {
		return nil
	}
	n := mapping()
	for _, key := range slices.Sorted(maps.Keys(values)) {
		add(n, key, literal(values[key]))
	}
	return n
}

func nameOf(part fsm.QuotaPart) string {
	if part.Given {
		return cmp.Or(part.Name, defaultName)
	}
	return ""
}

// FormatLimits formats the values of a quota without exponents.
func FormatLimits(limits map[string]float64) map[string]string {
	texts := map[string]string{}
	for key, value := range limits {
		texts[key] = strconv.FormatFloat(value, 'f', -1, 64)
	}
	return texts
}

// literal is a value that needs no quotes if it is a number or a boolean.
type literal string

var (
	// plainLiteral excludes numbers of more than 15 digits, which tools that use floats would round.
	plainLiteral = regexp.MustCompile(`^(true|false|-?(0|[1-9]\d{0,14})(\.\d{0,5}[1-9])?)$`)
	// plainText excludes the words and numbers that only YAML 1.1 has, such as no and 1:30.
	plainText = regexp.MustCompile(`^[A-Za-z_<][\w.,:=<>/ -]*$`)
	boolean   = regexp.MustCompile(`^(?i:y|n|yes|no|on|off)$`)
)

// nodeOf returns a node unchanged. Anything but a number or a literal becomes a string.
func nodeOf(value any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch v := value.(type) {
	case *yaml.Node:
		return v
	case int32, int64, literal:
		n.Value = fmt.Sprint(v)
		if plainLiteral.MatchString(n.Value) {
			return n
		}
	}
	n.Tag, n.Value = "!!str", fmt.Sprint(value)
	if !plainText.MatchString(n.Value) || boolean.MatchString(n.Value) || n.Value == "<<" {
		n.Style = yaml.DoubleQuotedStyle // only this style can have the escapes of [human.PrintableText]
	}
	return n
}

// mapping takes alternating keys and values. It omits the zero values.
func mapping(pairs ...any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for pair := range slices.Chunk(pairs, 2) {
		if !reflect.ValueOf(pair[1]).IsZero() {
			add(n, pair[0], pair[1])
		}
	}
	return n
}

func add(mapping *yaml.Node, key, value any) {
	mapping.Content = append(mapping.Content, nodeOf(key), nodeOf(value))
}

func sequence[T any](items []T) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	for _, item := range items {
		n.Content = append(n.Content, nodeOf(item))
	}
	return n
}

// flow puts a node on one line.
func flow(n *yaml.Node) *yaml.Node {
	n.Style = yaml.FlowStyle
	return n
}
