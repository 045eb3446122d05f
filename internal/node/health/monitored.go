package health

import "github.com/barnabas-broker/barnabas/internal/base/exposition"

// Monitored is the node on which the administration port reports.
type Monitored interface {
	// Ready reports whether clients are served.
	Ready() bool
	// Absence returns why the cluster cannot count on the broker although it runs, or "".
	Absence() string
	// ReplicasBehind returns how many replicas have not been in sync since the broker was started, fenced or demoted.
	ReplicasBehind() int
	// Problems returns what is wrong although clients are served, one line for each problem.
	Problems() []string
	// WriteMetrics writes the broker's metrics; partitions adds those of each topic and partition.
	WriteMetrics(w *exposition.Writer, partitions bool)
}
