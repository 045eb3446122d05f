package rest

import (
	"maps"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
)

// converter returns a function that makes a request of a user. The request converts one value, which takes some time.
func converter(t *testing.T, quotas map[metadata.QuotaEntity]map[string]float64) func(user string, takes time.Duration) {
	h := NewHandler(Options{Registry: func(*request.Caller) (*sr.Client, error) { return nil, nil }})
	x := &request.Context{Quotas: quota.NewManager(quota.Options{Windows: 11, WindowSize: time.Second})}
	x.Quotas.SetLimits(quota.NewLimits(maps.All(quotas)))
	return func(user string, takes time.Duration) {
		c := &apiRequest{Request: httptest.NewRequest("POST", "/", nil), h: h, who: &request.Caller{Context: x, Principal: auth.User(user)}}
		s, err := c.newSchemaAccess()
		if err == nil {
			_, err = s.withConversionSlot(func() ([]byte, error) {
				time.Sleep(takes)
				return nil, nil
			})
		}
		if err != nil {
			t.Error(err)
		}
	}
}

func TestOneUserLeavesConversionSlotsToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		convert := converter(t, nil)
		var requests sync.WaitGroup
		for range 2 * maxConverting {
			requests.Go(func() { convert("bob", time.Second) })
		}
		synctest.Wait()
		began := time.Now()
		convert("alice", 0)
		if time.Since(began) > 0 {
			t.Errorf("another user has waited %v", time.Since(began))
		}
		requests.Wait()
	})
}

func TestConversionsCountForTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		convert := converter(t, map[metadata.QuotaEntity]map[string]float64{{User: metadata.QuotaName{Set: true, Name: "bob"}}: {"request_percentage": 1}})
		convert("bob", time.Second)
		began := time.Now()
		convert("bob", 0)
		if time.Since(began) == 0 {
			t.Error("a user that is over its quota has not waited")
		}
	})
}
