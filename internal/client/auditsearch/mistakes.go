package auditsearch

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// Normalize gives the fields the spelling that entries have. It returns an error for a value that no entry can have, because the
// empty result would say that nothing has happened. The error names the flag of `audit search`.
func (f *Filter) Normalize() error {
	if f.Peer != "" {
		address, err := netip.ParseAddr(f.Peer)
		if err != nil {
			return fmt.Errorf("--peer must be one IP address, not %q", f.Peer)
		}
		f.Peer = acl.HostText(address)
	}
	if f.Operation != "" {
		operation := acl.ParseOperation(f.Operation)
		if operation == 0 {
			return fmt.Errorf("--operation must be an operation of ACLs, such as Read or Write, not %q", f.Operation)
		}
		f.Operation = operation.Name()
	}
	if kind, name, hasKind := strings.Cut(f.Principal, ":"); hasKind && kind != "User" && strings.EqualFold(kind, "User") {
		return fmt.Errorf("--principal must be spelled %q", "User:"+name)
	}
	if f.Topic != "" && metadata.InvalidTopicName(f.Topic) != "" {
		return fmt.Errorf("--topic must be the name of one topic, not %q", f.Topic)
	}
	if f.API != "" && !mayBeAPI(f.API) {
		return fmt.Errorf("--api must be the name of an API, such as DeleteTopics, not %q", f.API)
	}
	return nil
}

// mayBeAPI judges only single words. The names of requests over HTTP have several, such as "REST POST /topics/{topic}".
func mayBeAPI(name string) bool {
	names := []string{applyAPI, "Mirror", "BarnabasAdmin", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}
	for _, api := range schema.All() {
		names = append(names, api.Name)
	}
	for _, method := range adminapi.Methods() {
		names = append(names, method.Name)
	}
	isWord := !strings.ContainsFunc(name, func(c rune) bool { return !unicode.IsLetter(c) })
	return !isWord || slices.ContainsFunc(names, func(known string) bool { return strings.EqualFold(known, name) })
}
