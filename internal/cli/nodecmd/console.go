package nodecmd

import (
	"net"

	"github.com/barnabas-broker/barnabas/internal/config"
)

// defaultConsole is the address of the console when the broker starts without a configuration.
const defaultConsole = "localhost:9645"

// enableDefaultConsole enables the web console at the given local address if the broker starts with no configuration file and no
// overrides. If the port is in use, the broker runs without a console.
func enableDefaultConsole(o *config.Options, address string) {
	if o.File != "" || len(o.Overrides) > 0 {
		return
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return
	}
	l.Close()
	o.Overrides = []string{"barnabas.console.listener=HTTP://" + address}
}
