package broker_test

import (
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Apache's network threads drop connections in such a burst, because their queues hold only 20.
func TestABurstOfConnectionsIsServedWhole(t *testing.T) {
	for _, count := range []int{256, 2000} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			b := brokertest.Start(t)
			var begin, wg sync.WaitGroup
			begin.Add(1)
			failed := make(chan error, count)
			for range count {
				wg.Add(1)
				go func() {
					defer wg.Done()
					begin.Wait()
					failed <- askOnce(b.Address())
				}()
			}
			begin.Done()
			wg.Wait()
			close(failed)
			bad := 0
			for err := range failed {
				if err != nil {
					bad++
					if bad < 5 {
						t.Error(err)
					}
				}
			}
			if bad > 0 {
				t.Errorf("%d of %d connections were not served", bad, count)
			}
		})
	}
}

// askOnce connects, asks for ApiVersions, reads the response and closes.
func askOnce(address string) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	w := &fixture.Wire{Conn: conn}
	if _, err := conn.Write(w.Frame(kmsg.NewPtrApiVersionsRequest())); err != nil {
		return err
	}
	_, _, err = w.Receive()
	return err
}

func TestAConnectionPastTheLimitWaitsUntilAnotherCloses(t *testing.T) {
	b := brokertest.Start(t, "max.connections=2")
	first, second, third := fixture.Dial(t, b), fixture.Dial(t, b), fixture.Dial(t, b)
	first.Call(kmsg.NewPtrApiVersionsRequest())
	second.Call(kmsg.NewPtrApiVersionsRequest())
	third.Send(kmsg.NewPtrApiVersionsRequest())
	third.Conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := third.Conn.Read(make([]byte, 1)); n > 0 || err == io.EOF {
		t.Fatalf("the third was served or closed: %d %v", n, err)
	}
	third.Conn.SetReadDeadline(time.Now().Add(time.Minute))
	first.Conn.Close()
	if _, _, err := third.Receive(); err != nil {
		t.Fatal(err)
	}
}

func TestTheLimitPerAddressClosesAtOnce(t *testing.T) {
	b := brokertest.Start(t, "max.connections.per.ip=1")
	first, second := fixture.Dial(t, b), fixture.Dial(t, b)
	first.Call(kmsg.NewPtrApiVersionsRequest())
	if _, _, err := second.Receive(); err == nil {
		t.Fatal("the second was served")
	}
	first.Call(kmsg.NewPtrApiVersionsRequest())
}

func TestALoweredLimitClosesWhatIsTooMuch(t *testing.T) {
	b := brokertest.Start(t)
	conns := []*fixture.Wire{fixture.Dial(t, b), fixture.Dial(t, b), fixture.Dial(t, b)}
	for _, w := range conns {
		w.Call(kmsg.NewPtrApiVersionsRequest())
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	res := kmsg.NewIncrementalAlterConfigsRequestResource()
	res.ResourceType = kmsg.ConfigResourceTypeBroker
	c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	value := "1"
	c.Name, c.Value = "max.connections", &value
	res.Configs = append(res.Configs, c)
	req.Resources = append(req.Resources, res)
	conns[2].Send(req)
	// Two connections are closed. Whichever the other one is, at least one of the first two is closed.
	closed := make(chan int, 3)
	for i, w := range conns {
		go func() {
			for {
				if _, _, err := w.Receive(); err != nil {
					closed <- i
					return
				}
			}
		}()
	}
	<-closed
	<-closed
}

func TestAnIdleConnectionIsClosed(t *testing.T) {
	b := brokertest.Start(t, "connections.max.idle.ms=1000", "connection.failed.authentication.delay.ms=10")
	w := fixture.Dial(t, b)
	w.Call(kmsg.NewPtrApiVersionsRequest())
	if _, _, err := w.Receive(); err != io.EOF {
		t.Fatal(err)
	}
}
