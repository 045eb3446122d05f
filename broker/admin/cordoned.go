package admin

import (
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// checkCordonedDirs rejects a change of cordoned.log.dirs that would not do what it says. The schema does not check
// this, because a stored directory that has left log.dirs would then block changes of other keys.
func (h *Handlers) checkCordonedDirs(resource metadata.ConfigResource, c metadata.ConfigChange) error {
	if resource.Type != metadata.BrokerResource || c.Name != metadata.CordonedDirsKey || c.Value == nil || c.Op == metadata.ConfigDelete {
		return nil
	}
	image := h.Image()
	id, err := strconv.ParseInt(resource.Name, 10, 32)
	broker := image.Broker(int32(id))
	if err != nil || broker == nil {
		return nil // the store rejects this resource
	}
	// Without a dynamic value the store would edit the list of the controller's file, and not that of the broker's.
	present, isDynamic := image.Config(resource.Type, resource.Name)[c.Name]
	if !isDynamic && (c.Op == metadata.ConfigAppend || c.Op == metadata.ConfigSubtract) {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Broker %d has no dynamic value of %s to append to or subtract from. Set the whole list.", id, c.Name)
	}
	if c.Op == metadata.ConfigSubtract {
		return nil
	}
	registered, _ := broker.DirPaths()
	dirs := registered
	if !h.opts.OnController {
		dirs = h.Config().Broker().LogDirs
	}
	value := *c.Value
	if c.Op == metadata.ConfigAppend && present != "" {
		value = present + "," + value
	}
	cordoned, unknown := metadata.CordonedDirs(value, dirs)
	if len(unknown) > 0 {
		return protocol.Errorf(protocol.ErrInvalidRequest, "%s has %s, but must be only * or name some of the broker's log.dirs: %s",
			c.Name, unknown[0], strings.Join(dirs, ","))
	}
	if len(registered) == 0 && len(cordoned) == len(dirs) {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Broker %d would still get new replicas. Leave one of its directories out of %s. "+
			"To cordon all, it must have started under controllers of Barnabas, or with metadata.version 4.3-IV0 or higher.", id, c.Name)
	}
	return nil
}
