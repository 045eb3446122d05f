package request

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
)

// NoteCreator remembers which client has created the named topics. A new topic can take the name of a deleted topic that an operator
// wants to undelete, and the report on deleted topics then names the creator. NoteCreator does nothing if no topic can be undeleted.
func (c *Context) NoteCreator(r *network.Request, names ...string) {
	image := c.Image()
	if image.DeletedBytes() == 0 {
		return
	}
	who := trafficapi.Name{Principal: fmt.Sprintf("%.200s", r.Session.Principal.String()), ClientID: fmt.Sprintf("%.200s", r.ClientID),
		Host: acl.HostText(r.Session.Host)}
	for _, name := range names {
		if t := image.Topic(name); t != nil {
			c.Creators.LoadOrStore(t.ID, trafficapi.Creator{Name: who, API: r.APIName(), TimeMs: time.Now().UnixMilli()})
		}
	}
}
