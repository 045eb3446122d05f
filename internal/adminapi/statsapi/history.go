package statsapi

// Samples is the number of samples that the history keeps of each metric.
const Samples = 180

// Metric identifies one of the metrics that are sampled.
type Metric uint8

// The metrics that are recorded. Rates are per minute, so that those of slow topics do not round to zero.
const (
	BytesIn         Metric = iota // bytes written to a topic per minute
	BytesOut                      // bytes read from a topic per minute
	RecordsIn                     // records written to a topic per minute
	UnderReplicated               // partitions of a topic that have no leader, or a replica that is not in sync
	Lag                           // records of a partition that a group has not committed
	DiskUsed                      // usage of the broker's fullest disk, in percent
)

// Series holds the most recent samples of one metric, newest first.
type Series []int64
