package recordio

import "github.com/barnabas-broker/barnabas/internal/client/ops"

// CommitAsMember is [ops.CommitAsMember], for the tools of Kafka.
var CommitAsMember = ops.CommitAsMember
