package adminapi

import (
	"encoding/json"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
)

// AuditTopic is the name on which a caller needs Read to search the audit log. No such topic has to exist. Monitoring tools commonly
// may describe the cluster, and must not see the names in the log for that alone.
const AuditTopic = acl.AuditTopic

// MaxAuditTexts limits the texts of an [AuditScan].
const MaxAuditTexts = 32

// AuditScan selects lines of a node's audit log, as grep would. The caller parses them, and applies its exact filter.
type AuditScan struct {
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Texts has lists of texts. A line must contain one text of each list, unless its kind is coverage.
	Texts [][][]byte `json:"texts,omitempty"`
	// TextsInAnyCase are further texts that such a line must contain, with ASCII letters in either case.
	TextsInAnyCase [][]byte `json:"textsInAnyCase,omitempty"`
	// WithLaterCoverage means that Until does not apply to the kind coverage.
	WithLaterCoverage bool `json:"withLaterCoverage,omitempty"`

	// Controller is the dedicated controller whose log the broker reads in place of its own; nil for its own.
	Controller *int32 `json:"controller,omitempty"`
	// IsEstimate asks only for AuditPage.ScannedBytes of all pages together.
	IsEstimate bool `json:"estimate,omitempty"`

	From *AuditCursor `json:"from,omitempty"` // nil for the first page
}

func (AuditScan) namedTopics() []string { return []string{AuditTopic} }

// AuditCursor is a place in the files of an audit log.
type AuditCursor struct {
	Suffix    string `json:"suffix"`    // of a rotated file's name
	FirstLine string `json:"firstLine"` // a digest
	Offset    int64  `json:"offset"`
}

// AuditPage is the response to an [AuditScan]. Its lines are from one file.
type AuditPage struct {
	Lines        []byte       `json:"lines"`               // each with its line end
	IsUnchained  bool         `json:"unchained,omitempty"` // the file was written without a key
	Oldest       *AuditOldest `json:"oldest,omitempty"`    // only in the first page, and only if the log has an entry
	Holes        []AuditHole  `json:"holes,omitempty"`     // of these lines; the first page also has those between the files
	Next         *AuditCursor `json:"next,omitempty"`      // nil in the last page
	ScannedBytes int64        `json:"scannedBytes"`        // how much of the file was read for this page
	// HiddenPrefix begins the hidden names that were compared with the texts. It is empty if the key for them is missing.
	HiddenPrefix string `json:"hiddenPrefix,omitempty"`
}

// AuditHole is a time whose entries the files of an audit log may have lost.
type AuditHole struct {
	From      time.Time `json:"from,omitzero"` // zero if no entry precedes it
	To        time.Time `json:"to"`
	IsDamaged bool      `json:"damaged,omitempty"` // lines are damaged; otherwise a file does not continue the one before it
}

// AuditOldest describes the oldest entry of an audit log.
type AuditOldest struct {
	Time       time.Time `json:"time"`
	IsStart    bool      `json:"start"`    // it is the first entry of a run, so no connection is older
	IsFounding bool      `json:"founding"` // that run was the first on the node's data directories
}

// UnwrittenAudit is an entry that a node's audit log does not have yet.
type UnwrittenAudit struct {
	Key  string          `json:"key"`
	Line json.RawMessage `json:"line"`
}

// AuditedTopic is the request of [AuditTopicState].
type AuditedTopic struct {
	Name string `json:"name"`
}

func (AuditedTopic) namedTopics() []string { return []string{AuditTopic} }
