package config

import (
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
)

// readGroupDefaults returns the defaults and bounds of group configs that are set. The controller checks a group's configs
// against its own values, and each broker applies its own.
func readGroupDefaults(v *Values) (topicconfig.Static, error) {
	static := topicconfig.Static{}
	for _, k := range topicconfig.GroupStaticKeys() {
		if v.given(k.Name) {
			static[k.Name] = v.text(k.Name)
		}
	}
	if err := static.ValidateGroup(nil); err != nil {
		return nil, exit.Usage("change one of these keys", "configuration: %v", err)
	}
	return static, nil
}
