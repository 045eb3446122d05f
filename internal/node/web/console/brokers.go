package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const (
	// The page marks a certificate that expires within expiresSoon.
	expiresSoon = 30 * 24 * time.Hour

	certificatesOnPage = 50 // a trust store may have hundreds
)

// brokersPage lists the brokers with their disks, listeners and certificates.
type brokersPage struct {
	Cluster      *clusterInfo
	Rows         []brokerRow
	Disks        []disk
	Certificates []certificate // sorted by expiry, earliest first
	More         int           // certificates that are not shown
	Quorum       *ops.Quorum   // nil if there is none, or the user may not see it
	Latencies    *latencies
	Hidden       []displayedError
}

type brokerRow struct {
	ops.Broker
	statsapi.Load        // counts only the topics that the user may see
	Bytes         int64  // total size of the broker's replicas; -1 if unknown
	Version       string // the broker's program version; empty if unknown
	Listeners     []statsapi.Listener
}

func (v *pageRequest) brokersPage(info *clusterInfo) error {
	own, err := v.queryLocalStats(statsapi.Question{Census: true})
	if err != nil {
		return err
	}
	v.findSilent(info)
	p := &brokersPage{Cluster: info}
	responses := v.queryStats(info, statsapi.Question{Broker: true, Size: true})
	for _, b := range info.Brokers {
		row := brokerRow{Broker: b, Bytes: -1}
		if load := own.Census.Brokers[b.ID]; load != nil {
			row.Load = *load
		}
		if a := responses[b.ID]; a != nil {
			row.Bytes, row.Version, row.Listeners = a.Bytes, a.Version, a.Listeners
		}
		p.Rows = append(p.Rows, row)
	}
	p.Disks, err = v.disks(info)
	v.noteHidden(&p.Hidden, err)
	p.Certificates = responses.certificates(time.Now())
	p.Certificates, p.More = firstOf(p.Certificates, certificatesOnPage)
	if v.checkQuietly(acl.Describe, acl.Cluster()) == nil {
		p.Quorum, _ = ops.ReadQuorum(v.ctx, v.newOpsClient()) // the overview says what is wrong with it
	}
	p.Latencies = v.latencies(info)
	return v.showPage("brokers", "Brokers", "brokers", p)
}

// certificate is a certificate that listeners present or trust. Certificates with the same subject and expiry count as one.
type certificate struct {
	Subject   string
	NotAfter  time.Time
	Brokers   []int32 // sorted, as are Listeners and Roles
	Listeners []string
	Roles     []string
	Left      time.Duration // negative: it has expired
}

// Soon reports whether it is time to renew the certificate.
func (c certificate) Soon() bool { return c.Left < expiresSoon }

// When says when the certificate expires.
func (c certificate) When() string {
	switch {
	case c.Left < 0:
		return "has expired"
	case c.Left < 24*time.Hour:
		return "expires within a day"
	}
	return "expires in " + ops.FormatCount(int(c.Left/(24*time.Hour)), "day")
}

// certificates returns the certificates of all brokers, sorted by expiry, earliest first.
func (all brokerStats) certificates(now time.Time) (found []certificate) {
	type identity struct {
		subject string
		expiry  int64
	}
	index := map[identity]int{}
	for id, a := range all {
		for _, l := range a.Listeners {
			for _, c := range l.Certificates {
				key := identity{c.Subject, c.NotAfter.Unix()}
				if _, known := index[key]; !known {
					index[key] = len(found)
					found = append(found, certificate{Subject: c.Subject, NotAfter: c.NotAfter, Left: c.NotAfter.Sub(now)})
				}
				row := &found[index[key]]
				row.Brokers = insertOnce(row.Brokers, id)
				row.Listeners = insertOnce(row.Listeners, l.Name)
				row.Roles = insertOnce(row.Roles, c.Role)
			}
		}
	}
	slices.SortFunc(found, func(a, b certificate) int {
		return cmp.Or(cmp.Compare(a.Left, b.Left), strings.Compare(a.Subject, b.Subject))
	})
	return found
}

// insertOnce adds a value to a sorted list, unless the list has it.
func insertOnce[T cmp.Ordered](sorted []T, value T) []T {
	if at, has := slices.BinarySearch(sorted, value); !has {
		return slices.Insert(sorted, at, value)
	}
	return sorted
}
