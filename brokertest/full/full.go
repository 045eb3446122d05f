// Package full adds to the brokers of package brokertest what most tests do not need, and what takes long to compile: the schema
// registry, the REST API, the console, the ports for metrics, S3 and mirrors. Import it in one file of the test:
//
//	import _ "github.com/barnabas-broker/barnabas/brokertest/full"
package full

import (
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

func init() { inspect.Extensions = extensions.All{} }
