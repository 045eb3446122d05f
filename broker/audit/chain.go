package audit

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
)

// An entry of a chain is the line of an event with five more fields:
//
//	{"seq":7,"time":…,"pos":2310,"key":"…","prev":"…","mac":"…"}
//
// The value of "mac" is the HMAC-SHA-256 of all bytes before the comma in front of it. Each entry can be checked alone, so one
// fault does not hide the next. An entry belongs to the chain if its field prev is the mac of the entry before it.
type link struct {
	Seq  int64  `json:"seq"` // from 1
	Pos  int64  `json:"pos"` // the size of all entries before this one, including deleted ones
	Key  string `json:"key"` // the id of the key
	Prev string `json:"prev"`
	MAC  string `json:"mac"`
}

const (
	macField       = `,"mac":"`
	macSuffixBytes = len(macField) + 2*sha256.Size + len(`"}`)
)

// entryPrefix returns the bytes with which an entry begins.
func entryPrefix(seq int64) []byte { return fmt.Appendf(nil, `{"seq":%d,`, seq) }

// Head says which entries a node's files must have.
type Head struct {
	First int64  // the oldest entry that the node has not given up for the bound on the size
	Last  int64  // the newest entry; 0 if there is none
	Size  int64  // of the entries 1 to Last
	MAC   string // of the newest entry
}

// emptyHead is the head of a chain without entries.
var emptyHead = Head{First: 1, MAC: "none"}

const headFormat = "v1:%d:%d:%d:%s"

// String returns the head as the metadata has it.
func (h Head) String() string { return fmt.Sprintf(headFormat, h.First, h.Last, h.Size, h.MAC) }

// ParseHead is the inverse of [Head.String].
func ParseHead(text string) (h Head, err error) {
	if _, err := fmt.Sscanf(text, headFormat, &h.First, &h.Last, &h.Size, &h.MAC); err != nil || h.String() != text {
		return Head{}, fmt.Errorf("%q is not the head of an audit log", text)
	}
	return h, nil
}

// chainKeys are the keys of one node's chain. Each node has its own, so that its files cannot stand in for another node's.
type chainKeys struct {
	newest string
	byID   map[string][]byte
}

func newChainKeys(ring keys.Ring, node int32) *chainKeys {
	k := &chainKeys{newest: ring[0].ID().String(), byID: map[string][]byte{}}
	for _, key := range ring {
		k.byID[key.ID().String()] = key.Derive(fmt.Sprintf("audit chain of node %d", node))
	}
	return k
}

// appendEntry appends the entry that follows head, without a line end, and returns the new head. The event is a JSON object
// with at least one field.
func (k *chainKeys) appendEntry(b, event []byte, head Head) ([]byte, Head) {
	from := len(b)
	head.Last++
	b = append(append(b, entryPrefix(head.Last)...), event[1:len(event)-1]...)
	b = fmt.Appendf(b, `,"pos":%d,"key":"%s","prev":"%s"`, head.Size, k.newest, head.MAC)
	head.MAC = macOf(k.byID[k.newest], b[from:])
	b = append(b, macField+head.MAC+`"}`...)
	head.Size += int64(len(b)-from) + 1
	return b, head
}

// check returns the link of a line, or says why the line is not known to be this node's.
func (k *chainKeys) check(line []byte) (l link, err error) {
	end := len(line) - macSuffixBytes
	if end < 0 || !bytes.HasPrefix(line[end:], []byte(macField)) || json.Unmarshal(line, &l) != nil {
		return link{}, errors.New("the line is not an entry of a chain")
	}
	key := k.byID[l.Key]
	if key == nil {
		return link{}, fmt.Errorf("its key %.32q is not in the key file", l.Key)
	}
	if !hmac.Equal(line[end:], []byte(macField+macOf(key, line[:end])+`"}`)) {
		return link{}, errors.New("its MAC is wrong")
	}
	return l, nil
}

func macOf(key, data []byte) string {
	h := hmac.New(sha256.New, key)
	h.Write(data)
	return hex.EncodeToString(h.Sum(nil))
}
