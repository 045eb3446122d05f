package produce

import (
	"maps"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Shared takes a moment, so that even a coarse clock advances during a request.
func (h idleHandler) Shared() *request.Client {
	time.Sleep(time.Millisecond)
	return h.client
}

func TestDetachedRequestCountsInTheRequestQuota(t *testing.T) {
	quotas := quota.NewManager(quota.Options{})
	app := metadata.QuotaEntity{ClientID: metadata.QuotaName{Set: true, Name: "app"}}
	quotas.SetLimits(quota.NewLimits(maps.All(map[metadata.QuotaEntity]map[string]float64{app: {"request_percentage": 1}})))
	h, conn := New(&request.Context{Quotas: quotas}, Options{Logs: new(log.Manager)}), idleConn(t)
	r := &network.Request{Conn: conn, Session: conn.Session(), ClientID: "app", Version: 12}
	request.ClientOf(r).Context = h.Context
	c, verified := h.Connect(conn), make(chan verifyResult, 1)
	p := &produce{h: h, c: &c, r: r, coordinatorResult: verified}
	p.req.Acks = -1
	if !c.detach(p, checkedRequest{}) {
		t.Fatal("the request is not detached")
	}
	verified <- verifyResult{}
	c.AwaitAppends()
	if usages := quotas.Usages(time.Now()); len(usages) != 1 || usages[0].Rate == 0 {
		t.Errorf("the usage is %+v", usages)
	}
}
