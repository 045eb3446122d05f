package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
	"golang.org/x/sys/unix"
)

// shut stops the broker of the loads, which would only be in the way.
func (b *bench) shut() {
	if b.broker != nil {
		b.broker.Close()
		b.broker, b.addr, b.warmed = nil, "", false
	}
}

// manyPartitions creates a topic of many partitions, then restarts the broker cleanly and
// after a kill. A broker is there again when every partition has a leader and the last
// one has acknowledged a record.
func (b *bench) manyPartitions(ctx context.Context) error {
	b.shut()
	options := b.options("partitions")
	admin := ""
	if !b.kind.IsApache() {
		ports, err := peers.FreePorts(1)
		if err != nil {
			return err
		}
		admin = fmt.Sprintf("127.0.0.1:%d", ports[0])
		options.Config["barnabas.admin.listener"] = admin
	}
	broker, err := b.cache.StartBroker(b.kind, options)
	if err != nil {
		return err
	}
	defer func() { broker.Close() }()
	heapBefore, err := heapOf(admin)
	if err != nil {
		return err
	}
	c, err := replay.Dial(broker.Addr, waitTimeout)
	if err != nil {
		return err
	}
	before, err := procfs.Read(broker.Pid)
	if err != nil {
		return err
	}
	const name = "many partitions"
	b.add(name, "partitions", float64(b.partitions))
	b.table.idle.begin()
	begun := time.Now()
	err = createInSteps(c, "many", b.partitions)
	c.Close()
	if err != nil {
		return err
	}
	if err := allServe(broker, b.partitions); err != nil {
		return err
	}
	b.add(name+": create", "s", time.Since(begun).Seconds())
	b.table.idle.begin()
	begun = time.Now()
	if err := broker.Stop(waitTimeout); err != nil {
		return err
	}
	b.add(name+": stop", "s", time.Since(begun).Seconds())
	if err := b.restart(broker, name+": restart"); err != nil {
		return err
	}
	time.Sleep(2 * time.Second)
	after, err := procfs.Read(broker.Pid)
	if err != nil {
		return err
	}
	b.add(name+": anonymous memory each", "KB", float64(after.RSSAnon-before.RSSAnon)/1e3/float64(b.partitions))
	b.add(name+": open files", "files", float64(after.OpenFiles))
	if admin != "" {
		heap, err := heapOf(admin)
		if err != nil {
			return err
		}
		b.add(name+": heap each", "KB", float64(heap-heapBefore)/1e3/float64(b.partitions))
	}
	broker.Kill()
	return b.restart(broker, name+": restart after kill -9")
}

// partitionsPerRequest keeps a request below the 10,000 metadata records that Apache Kafka's controller writes at once.
const partitionsPerRequest = 5000

// createInSteps creates a topic and grows it to its size. It returns when all partitions have a leader.
func createInSteps(c *replay.Conn, topic string, partitions int) error {
	size := min(partitions, partitionsPerRequest)
	err := c.CreateTopic(topic, int32(size), nil, waitTimeout)
	for err == nil && size < partitions {
		size = min(partitions, size+partitionsPerRequest)
		err = c.GrowTopic(topic, int32(size), waitTimeout)
	}
	if err != nil {
		return err
	}
	return c.WaitLed(topic, partitions, waitTimeout)
}

// heapOf is what a broker of ours has in use on its heap, after a collection. Without an
// address it is 0.
func heapOf(admin string) (int64, error) {
	if admin == "" {
		return 0, nil
	}
	resp, err := http.Get("http://" + admin + "/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if alloc, ok := strings.CutPrefix(lines.Text(), "# HeapAlloc = "); ok {
			return strconv.ParseInt(alloc, 10, 64)
		}
	}
	return 0, errors.Join(errors.New("the heap profile has no HeapAlloc"), lines.Err())
}

func (b *bench) restart(broker *peers.Broker, name string) error {
	b.table.idle.begin()
	if err := broker.StartOnly(); err != nil {
		return err
	}
	if err := allServe(broker, b.partitions); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	b.add(name, "s", time.Since(broker.Started).Seconds())
	return nil
}

// allServe waits until all partitions of the topic have a leader and the last one has
// acknowledged a record.
func allServe(broker *peers.Broker, partitions int) error {
	_, err := firstAck(broker.Addr, broker.Done(), "many", int32(partitions-1))
	return err
}

// kill fills the disk, kills the broker under load, starts it again, and counts what is
// left: no acknowledged record may be missing, though the operating system lives on.
func (b *bench) kill(ctx context.Context) error {
	b.shut()
	broker, err := b.cache.StartBroker(b.kind, b.options("kill"))
	if err != nil {
		return err
	}
	defer func() { broker.Close() }()
	const partitions, connections, records = 100, 8, 64
	c, err := replay.Dial(broker.Addr, waitTimeout)
	if err != nil {
		return err
	}
	if err := c.CreateTopic("full", partitions, nil, waitTimeout); err != nil {
		c.Close()
		return err
	}
	if err := c.WaitLed("full", partitions, waitTimeout); err != nil {
		c.Close()
		return err
	}
	c.Close()
	load := replay.Load{Addr: broker.Addr, Topic: "full", Acks: 1, Partitions: partitions, Connections: partitions,
		InFlight: 1, Records: records, RecordSize: 1024, MaxBytes: b.fillBytes, Duration: waitTimeout}
	filled, err := replay.Produce(ctx, load)
	if err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	// Else a start waits until the disk has taken all of it, which says nothing of the broker.
	unix.Sync()
	acked := filled.Requests + int64(load.Connections) // each connection begins with one that is not counted
	load.MaxBytes = 0
	load.Connections = connections
	time.AfterFunc(2*time.Second, broker.Kill)
	under, err := replay.Produce(ctx, load)
	if err == nil {
		return errors.New("the load went on after the kill")
	}
	acked += under.Requests + int64(load.Connections)
	b.table.idle.begin()
	if err := broker.StartOnly(); err != nil {
		return err
	}
	at, err := firstAck(broker.Addr, broker.Done(), "full", 0)
	if err != nil {
		return err
	}
	name := killFigure(b.fillBytes)
	b.add(name+": first ack", "s", at.Sub(broker.Started).Seconds())
	// A start syncs what the killed process has left in the page cache, so its time grows with this figure.
	b.add(name+": written just before", "MB", mb(under.Bytes))
	if c, err = replay.Dial(broker.Addr, waitTimeout); err != nil {
		return err
	}
	defer c.Close()
	batch := replay.Batch(1, 100)
	for p := range partitions {
		err := testkit.Poll(ctx, fmt.Sprint("partition ", p), func() error {
			return c.ProduceOnce("full", int32(p), batch, waitTimeout)
		}, testkit.Within(waitTimeout), testkit.Every(5*time.Millisecond))
		if err != nil {
			return err
		}
	}
	b.add(name+": all partitions", "s", time.Since(broker.Started).Seconds())
	ends, err := c.EndOffsets("full", partitions, waitTimeout)
	if err != nil {
		return err
	}
	kept := int64(-partitions - 1) // the records since the restart
	for _, end := range ends {
		kept += end
	}
	b.add(name+": acknowledged records missing", "records", float64(max(0, acked*records-kept)))
	return nil
}

func killFigure(fillBytes int64) string {
	return fmt.Sprintf("kill -9 with %s GB", number(float64(fillBytes)/1e9))
}
