package nodecmd

import (
	"net"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestConsoleIsOnWithoutAConfiguration(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for _, tt := range []struct {
		name    string
		options config.Options
		address string
		want    []string
		off     int // lines in the log
	}{
		{"no configuration", config.Options{}, "127.0.0.1:0",
			[]string{"barnabas.console.listener=HTTP://127.0.0.1:0", "barnabas.http.listeners=HTTP://127.0.0.1:0"}, 0},
		{"a file", config.Options{File: "server.properties"}, "127.0.0.1:0", nil, 0},
		{"a setting", config.Options{Overrides: []string{"a=b"}}, "127.0.0.1:0",
			[]string{"a=b", "barnabas.console.listener=HTTP://127.0.0.1:0", "barnabas.http.listeners=HTTP://127.0.0.1:0"}, 0},
		{"no console", config.Options{Overrides: []string{"barnabas.console.listener="}}, "127.0.0.1:0",
			[]string{"barnabas.console.listener=", "barnabas.http.listeners=HTTP://127.0.0.1:0"}, 0},
		{"security", config.Options{Overrides: []string{withAuthorizer}}, "127.0.0.1:0", []string{withAuthorizer}, 2},
		{"a port in use", config.Options{}, taken.Addr().String(), nil, 2},
	} {
		d := enableDefaultHTTP(&tt.options, tt.address, tt.address)
		if !slices.Equal(tt.options.Overrides, tt.want) || len(d.off) != tt.off {
			t.Errorf("%s: %v", tt.name, tt.options.Overrides)
		}
	}
}
