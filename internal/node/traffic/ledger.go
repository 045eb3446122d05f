package traffic

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// slackMs is how far the last use of a topic may be ahead of the file. A start after a crash adds it.
	slackMs = 60 * 60 * 1000
	// maxGapMs is the longest time without a record after which the ledger still counts as complete. After a longer one,
	// the clock may have jumped, or another program may have served the directory.
	maxGapMs = 24 * slackMs
)

// ledger has the last use of each topic of the cluster at this broker. It is pure. In doubt, it moves times forward: a topic
// then counts as used, or as not known.
type ledger struct {
	AtMs    int64             `json:"atMs"`  // of the last call of setTime
	IsFinal bool              `json:"final"` // the broker had stopped serving
	Topics  map[string]*entry `json:"topics"`

	savedMs int64
	isDirty bool // the file must be written
}

type entry struct {
	ID []byte `json:"id"`
	trafficapi.Use
	savedLastMs int64
}

// decodeLedger returns an empty ledger if the content is missing or damaged.
func decodeLedger(content []byte, nowMs int64) *ledger {
	l := new(ledger)
	sum, body, _ := bytes.Cut(content, []byte("\n"))
	isValid := string(sum) == checksum(body) && json.Unmarshal(body, l) == nil && l.Topics != nil
	if !isValid {
		return &ledger{AtMs: nowMs, Topics: map[string]*entry{}}
	}
	for _, e := range l.Topics {
		if !l.IsFinal && e.LastMs > 0 {
			e.LastMs = max(e.LastMs, min(e.LastMs+slackMs, nowMs))
		}
	}
	l.IsFinal, l.isDirty = false, true
	return l
}

func checksum(body []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(body)) }

// encode returns the content of the file, and takes it as saved.
func (l *ledger) encode() []byte {
	l.savedMs, l.isDirty = l.AtMs, false
	for _, e := range l.Topics {
		e.savedLastMs = e.LastMs
	}
	body, _ := json.Marshal(l) // no field can fail
	return append([]byte(checksum(body)+"\n"), body...)
}

// setTime sets the time of the calls that follow. It never goes back.
func (l *ledger) setTime(nowMs int64) {
	if nowMs-l.AtMs > maxGapMs {
		for _, e := range l.Topics {
			e.SinceMs = nowMs
		}
	}
	l.AtMs = max(l.AtMs, nowMs)
	l.isDirty = l.isDirty || (len(l.Topics) > 0 && l.AtMs-l.savedMs > slackMs)
}

// setTopics follows the metadata.
func (l *ledger) setTopics(topics iter.Seq[*metadata.Topic]) {
	old := l.Topics
	l.Topics = make(map[string]*entry, len(old))
	var brokers []int32
	for t := range topics {
		e := old[t.Name]
		if e == nil || !bytes.Equal(e.ID, t.ID[:]) {
			e = &entry{ID: bytes.Clone(t.ID[:]), Use: trafficapi.Use{SinceMs: l.AtMs}}
		}
		l.Topics[t.Name] = e
		brokers = brokers[:0]
		for _, p := range t.Partitions {
			brokers = append(brokers, p.Replicas...)
		}
		l.setHolders(e, brokers)
	}
}

func (l *ledger) setHolders(e *entry, brokers []int32) {
	for _, id := range brokers {
		if !slices.Contains(e.Holders, trafficapi.Holder{Broker: id}) {
			e.Holders = slices.DeleteFunc(e.Holders, func(h trafficapi.Holder) bool { return h.Broker == id })
			e.Holders, l.isDirty = append(e.Holders, trafficapi.Holder{Broker: id}), true
		}
	}
	for i, h := range e.Holders {
		if h.UntilMs == 0 && !slices.Contains(brokers, h.Broker) {
			e.Holders[i].UntilMs, l.isDirty = l.AtMs, true
		}
	}
}

func (l *ledger) noteUse(topic string) {
	if e := l.Topics[topic]; e != nil {
		e.LastMs = l.AtMs
		l.isDirty = l.isDirty || e.LastMs-e.savedLastMs > slackMs/2 // the file is written before the slack is used up
	}
}
