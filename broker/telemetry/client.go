package telemetry

import (
	"regexp"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Client holds the properties of a client that a subscription can select by.
type Client struct {
	Connection      uint64 // identifies the client's connection
	ID              string
	SoftwareName    string
	SoftwareVersion string
	Address         string
	Port            string
}

// maxKeptBytes limits the length of the client id, software name and software version that the Manager stores for a client.
const maxKeptBytes = 1 << 10

// withTruncatedNames returns a copy of the client with long names truncated to maxKeptBytes.
func (client *Client) withTruncatedNames() Client {
	short := *client
	for _, name := range []*string{&short.ID, &short.SoftwareName, &short.SoftwareVersion} {
		if len(*name) > maxKeptBytes {
			*name = strings.Clone((*name)[:maxKeptBytes])
		}
	}
	return short
}

// matches reports whether the client fits every pattern of a subscription.
func (client *Client) matches(id protocol.UUID, match map[string]*regexp.Regexp) bool {
	for selector, pattern := range match {
		if value, ok := client.selectorValue(id, selector); !ok || !pattern.MatchString(value) {
			return false
		}
	}
	return true
}

func (client *Client) selectorValue(id protocol.UUID, selector string) (string, bool) {
	switch selector {
	case "client_instance_id":
		return id.String(), true
	case "client_id":
		return client.ID, true
	case "client_software_name":
		return client.SoftwareName, true
	case "client_software_version":
		return client.SoftwareVersion, true
	case "client_source_address":
		return client.Address, true
	case "client_source_port":
		return client.Port, true
	}
	return "", false
}
