package controller

import (
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// configuredGroupsMax limits the groups that have configs (I20). A config can exist without its group, so nothing
// removes it.
const configuredGroupsMax = 10_000

// groupResource checks the id of a group. The group need not exist: its configs should be set before its first member
// joins.
func (c *configuring) groupResource(id string) (fsm.ConfigResource, *controllerv1.Error) {
	if id == "" || len(id) > fsm.MaxNameBytes {
		return fsm.ConfigResource{}, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the group id has %d bytes; expected 1 to %d", len(id), fsm.MaxNameBytes)
	}
	return fsm.GroupResource(id), nil
}

// admitGroup checks the resulting configs of a group, and counts the group if it had none. It must be the last check.
func (c *configuring) admitGroup(was, now map[string]string) *controllerv1.Error {
	if err := c.env.Defaults.Topics.ValidateGroup(now); err != nil {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG, "%s; the values of the quorum nodes apply", err)
	}
	if len(was) > 0 || len(now) == 0 {
		return nil
	}
	if c.groups == 0 {
		for range c.img.ConfiguredGroups() {
			c.groups++
		}
	}
	if c.groups >= configuredGroupsMax {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"%d groups have configs, which is the limit; remove those of unused groups with `skiff config unset group ID KEY...`", c.groups)
	}
	c.groups++
	return nil
}
