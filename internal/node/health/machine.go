package health

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/log"
)

func (w *Watch) checkDirs() (found []incident.Incident) {
	for _, d := range w.Dirs() {
		switch {
		case d.Err != nil:
			found = append(found, incident.Incident{Kind: incident.KindFailed, Key: d.Path,
				Headline: fmt.Sprintf("Data directory %s has failed, and its partitions are not served here", d.Path),
				Detail:   d.Err.Error(),
				Advice:   fmt.Sprintf("repair or replace the disk, and restart the broker when `barnabas cluster can-restart %d` allows it", w.NodeID)})
		case d.Full != nil:
			f := incident.Incident{Kind: incident.KindFull, Key: d.Path,
				Headline: fmt.Sprintf("The disk of %s is full, and records for its partitions are rejected", d.Path),
				Advice:   freeSpaceAdvice}
			if full, ok := errors.AsType[*log.DiskFullError](d.Full); ok && full.NeededInodes > 0 {
				f.Detail = fmt.Sprintf("only %d inodes are free", full.FreeInodes)
				f.Advice = freeInodesAdvice
			}
			found = append(found, f)
		}
	}
	return found
}

// No command in these deletes a record without a confirmation.
const (
	fewerSegmentsAdvice = "for a tiered topic, check `barnabas remote status`, and keep less on the disks with " +
		"`barnabas config set topic TOPIC local.retention.ms=1h`; " +
		"for another, `barnabas topic delete-records TOPIC --before-time -24h` shows what can be deleted"
	freeSpaceAdvice  = "`barnabas cluster log-dirs --partitions` shows the sizes; " + fewerSegmentsAdvice
	freeInodesAdvice = "each segment takes four inodes, and a higher segment.ms or segment.bytes makes fewer; " + fewerSegmentsAdvice
)

// nearlyFullPercent is the usage from which a disk gets a notice.
const nearlyFullPercent = 85

func (w *Watch) checkDiskSpace() (found []incident.Incident) {
	for _, d := range w.Dirs() {
		if d.Err != nil || d.Full != nil || d.Total <= 0 {
			continue
		}
		if used := (d.Total - d.Usable) * 100 / d.Total; used >= nearlyFullPercent {
			found = append(found, incident.Incident{Kind: incident.KindSpace, Key: d.Path,
				Headline: fmt.Sprintf("The disk of %s is %d %% full, with %d MiB free", d.Path, used, d.Usable>>20),
				Advice:   freeSpaceAdvice})
		} else if d.Inodes > 0 && d.FreeInodes <= d.Inodes/100*(100-nearlyFullPercent) {
			found = append(found, incident.Incident{Kind: incident.KindSpace, Key: d.Path,
				Headline: fmt.Sprintf("The disk of %s has only %d of its %d inodes free", d.Path, d.FreeInodes, d.Inodes),
				Advice:   freeInodesAdvice})
		}
	}
	return found
}

// checkSavedTails finds the data directories in which followers have saved acknowledged records. It gives a pattern for the paths,
// because they name topics.
func (w *Watch) checkSavedTails() (found []incident.Incident) {
	if w.SavedTails == nil {
		return nil
	}
	counts := map[string]int{}
	for _, path := range w.SavedTails() {
		counts[filepath.Dir(path)]++
	}
	for _, dir := range slices.Sorted(maps.Keys(counts)) {
		found = append(found, incident.Incident{Kind: incident.KindSaved, Key: dir,
			Headline: fmt.Sprintf("Records that may have been acknowledged were given up because a new leader or the object store lacked them. "+
				"They are saved in %s named %s", incident.Count(counts[dir], "directory", "directories"), filepath.Join(dir, "*.saved*-stray")),
			Advice: "`barnabas kafka-dump-log.sh --print-data-log --files FILE` shows the records; delete the directories when they are no longer needed"})
	}
	return found
}

func (w *Watch) checkOffline() []incident.Incident {
	offline := w.OfflineReplicas()
	if offline == 0 {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindOffline,
		Headline: incident.Count(offline, "partition is offline, because its log", "partitions are offline, because their logs") + " cannot be read or written",
		Advice:   "earlier lines of the broker's log name them and the error; repair the files or the disk, and restart the broker"}}
}

// expiryNotice is how long before a certificate expires the warnings begin.
const expiryNotice = 14 * 24 * time.Hour

// Certificate is a certificate that a listener presents to its clients, or one in that certificate's chain.
type Certificate struct {
	Listener, Subject string
	NotAfter          time.Time
}

// checkCertificates finds the certificate that expires first.
func (w *Watch) checkCertificates(now time.Time) []incident.Incident {
	var first *Certificate
	for _, c := range w.Certificates() {
		if first == nil || c.NotAfter.Before(first.NotAfter) {
			first = &c
		}
	}
	if first == nil || first.NotAfter.Sub(now) > expiryNotice {
		return nil
	}
	which, end := fmt.Sprintf("The certificate %s of listener %s", first.Subject, first.Listener), first.NotAfter.UTC().Format(time.RFC3339)
	const do = "replace the file of ssl.keystore.location, which needs no restart; " +
		"for a certificate of the development authority, run `barnabas cert server HOST --force` where you created the old one"
	if now.Before(first.NotAfter) {
		return []incident.Incident{{Kind: incident.KindExpiring,
			Headline: which + " expires at " + end,
			Advice:   do}}
	}
	return []incident.Incident{{Kind: incident.KindExpired,
		Headline: which + " has expired at " + end + ", and clients reject it",
		Advice:   do}}
}
