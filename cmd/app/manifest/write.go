package manifest

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
)

// Marshal returns the file of a manifest from [State.Export]. Equal manifests give equal bytes.
func (m *Manifest) Marshal() ([]byte, error) {
	scope := mapping("kinds", flow(sequence(nil)))
	doc := mapping("scope", scope)
	if m.Scopes[0].Prefix != "" {
		add(scope, "prefix", m.Scopes[0].Prefix)
	}
	if m.AsOf != nil {
		add(doc, "as_of", literal(fmt.Sprint(*m.AsOf)))
	}
	for _, k := range m.Kinds {
		scope.Content[1].Content = append(scope.Content[1].Content, nodeOf(string(k)))
		if nodes := m.section(k); k == Cluster && len(nodes) == 1 {
			add(doc, string(k), nodes[0])
		} else {
			add(doc, string(k), sequence(nodes))
		}
	}
	var text, file bytes.Buffer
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
	_, err := text.WriteTo(output.Escape(&file))
	return file.Bytes(), err
}

func (m *Manifest) section(k Kind) (nodes []*yaml.Node) {
	switch k {
	case ACLs:
		return aclNodes(slices.SortedFunc(maps.Keys(m.ACLs), CompareACLs))
	case Quotas:
		for _, entity := range slices.SortedFunc(maps.Keys(m.Quotas), CompareEntities) {
			nodes = append(nodes, quotaNode(entity, m.Quotas[entity]))
		}
	case Users:
		for _, name := range slices.Sorted(maps.Keys(m.Users)) {
			nodes = append(nodes, mapping("name", string(name)))
			if only := m.Users[name].Mechanism; only != 0 {
				add(nodes[len(nodes)-1], "mechanism", only.String())
			}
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
	n := &yaml.Node{Kind: yaml.MappingNode}
	if k := KindOf(r); k == Brokers {
		add(n, "id", literal(r.Name))
	} else if k != Cluster {
		add(n, "name", r.Name)
	}
	if t := m.Topics[r.Name]; KindOf(r) == Topics {
		if !t.ID.IsZero() {
			add(n, "id", t.ID.String())
		}
		add(n, "partitions", literal(fmt.Sprint(t.Partitions)))
		add(n, "replication_factor", literal(fmt.Sprint(t.ReplicationFactor)))
	}
	if len(m.Configs[r]) > 0 {
		configs := &yaml.Node{Kind: yaml.MappingNode}
		for _, key := range slices.Sorted(maps.Keys(m.Configs[r])) {
			add(configs, key, literal(m.Configs[r][key]))
		}
		add(n, "configs", configs)
	}
	return n
}

func quotaNode(e fsm.QuotaEntity, values map[string]float64) *yaml.Node {
	n, limits := &yaml.Node{Kind: yaml.MappingNode}, &yaml.Node{Kind: yaml.MappingNode}
	for i, part := range []fsm.QuotaPart{e.User, e.ClientID, e.IP} {
		if part.Given {
			add(n, quotaKeys[i][0], cmp.Or(part.Name, defaultName))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		add(limits, key, literal(FormatLimit(values[key])))
	}
	add(n, "limits", limits)
	return n
}

// FormatLimit formats the value of a quota without an exponent.
func FormatLimit(value float64) string { return strconv.FormatFloat(value, 'f', -1, 64) }

// literal is a value that needs no quotes if it is a number or a boolean.
type literal string

var (
	// plainLiteral excludes numbers of more than 15 digits, which tools that use floats would round.
	plainLiteral = regexp.MustCompile(`^(true|false|-?(0|[1-9]\d{0,14})(\.\d{0,5}[1-9])?)$`)
	// plainText excludes the words and numbers that only YAML 1.1 has, such as no and 1:30.
	plainText = regexp.MustCompile(`^[A-Za-z_<][\w.,:=<>/ -]*$`)
	boolean   = regexp.MustCompile(`^(?i:y|n|yes|no|on|off)$`)
)

// nodeOf converts a string or a literal. It returns a node unchanged.
func nodeOf(value any) *yaml.Node {
	if n, ok := value.(*yaml.Node); ok {
		return n
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(value)}
	if _, ok := value.(literal); ok && plainLiteral.MatchString(n.Value) {
		return n
	}
	if n.Tag = "!!str"; !plainText.MatchString(n.Value) || boolean.MatchString(n.Value) || n.Value == "<<" {
		n.Style = yaml.DoubleQuotedStyle // only this style can have the escapes of [output.Escape]
	}
	return n
}

func mapping(key string, value any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	add(n, key, value)
	return n
}

func add(mapping *yaml.Node, key string, value any) {
	mapping.Content = append(mapping.Content, nodeOf(key), nodeOf(value))
}

func sequence(items []*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.SequenceNode, Content: items}
}

// flow puts a node on one line.
func flow(n *yaml.Node) *yaml.Node {
	n.Style = yaml.FlowStyle
	return n
}
