package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/localuser"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/probe"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Failure is an error message for the user: what did not work, why, and what to do about it.
type Failure struct {
	What   string // what did not work, as in "cannot create topic orders"; may be empty if Cause says it
	Why    string // if empty, the reason comes from Cause or RequestErr
	Advice string // what to do about it; may be empty

	// At most one of these errors is set. The errors of files satisfy net.Error, so their type cannot distinguish them.
	Cause      error // an error of anything but a Kafka request; its text is the reason
	RequestErr error // an error of a Kafka request; [Env.ExplainError] translates it and adds advice
}

// Error implements error.
func (f *Failure) Error() string {
	switch {
	case f.Cause != nil && f.What == "":
		return f.Cause.Error()
	case f.Cause != nil && f.Why == "":
		return f.What + ": " + f.Cause.Error()
	case f.Why == "":
		return f.What
	}
	return f.What + ": " + f.Why
}

// Unwrap returns the error behind the failure, or nil.
func (f *Failure) Unwrap() error {
	if f.Cause != nil {
		return f.Cause
	}
	return f.RequestErr
}

// isFailureWithCause reports whether err comes from a [Failure] with a Cause, and so not from a Kafka request.
func isFailureWithCause(err error) bool {
	f, ok := errors.AsType[*Failure](err)
	return ok && (f.Cause != nil || isFailureWithCause(f.RequestErr))
}

// IncompleteError means that --wait expired before all requested records had arrived.
type IncompleteError struct{ Message string }

// Error implements error.
func (e *IncompleteError) Error() string { return e.Message }

// Errors that set an exit code and print nothing.
var (
	ErrFound = errors.New("found") // causes exit code 4; the findings have already been printed
	ErrShown = errors.New("shown") // an error that has been printed
)

// WrapFailure wraps err in a failure. The format describes what was attempted, as in "cannot create topic orders". It returns nil
// if err is nil.
func WrapFailure(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &Failure{What: fmt.Sprintf(format, args...), RequestErr: err}
}

// ExitCode prints the error, if there is one, and returns the exit code of the process.
func (e *Env) ExitCode(err error) int {
	var usage *cmdline.UsageError
	var incomplete *IncompleteError
	switch {
	case err == nil:
		return ExitOK
	case isFailureWithCause(err): // printed below, whatever the cause is
	case errors.Is(err, platform.ErrBrokenPipe):
		return ExitError // the program that read our output closed the pipe: no need for a message
	case errors.As(err, &usage):
		cmdline.PrintUsageError(e.Stderr, usage.Path, usage)
		return ExitUsage
	case errors.Is(err, ErrFound):
		return ExitFound
	case errors.As(err, &incomplete):
		fmt.Fprintln(e.Stderr, "barnabas:", incomplete)
		return ExitIncomplete
	case errors.Is(err, context.Canceled) && e.Ctx.Err() != nil:
		fmt.Fprintln(e.Stderr, "barnabas: interrupted")
		return ExitError
	}
	for _, one := range FlattenErrors(err) {
		if one == ErrShown { //nolint:errorlint // an error that wraps it has more to show
			continue
		}
		f := e.ExplainError(one)
		fmt.Fprintln(e.Stderr, "barnabas:", f.Error())
		if f.Advice != "" {
			fmt.Fprintln(e.Stderr, "  "+f.Advice)
		}
	}
	return ExitError
}

// FlattenErrors takes joined errors apart, so that each gets its own line.
func FlattenErrors(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		var all []error
		for _, one := range joined.Unwrap() {
			all = append(all, FlattenErrors(one)...)
		}
		return all
	}
	return []error{err}
}

// ExplainError converts err to a failure, and fills in a readable reason and, if one is known, a remedy.
func (e *Env) ExplainError(err error) *Failure {
	var f *Failure
	var op *ops.Error
	switch {
	case errors.As(err, &f):
	case errors.As(err, &op):
		f = &Failure{What: op.Op, Why: op.Reason, RequestErr: op.Err}
	default:
		f = &Failure{What: err.Error(), RequestErr: err}
		if e.IsUnreachable(err) || errors.As(err, new(*kerr.Error)) {
			f.What = "the request failed"
		} else {
			f.Advice = e.AdvertisedAdvice(err)
			return f
		}
	}
	if f.RequestErr == nil {
		return f
	}
	why, do := e.reasonAndAdvice(f.RequestErr)
	f.Why = cmp.Or(f.Why, why)
	f.Advice = cmp.Or(f.Advice, e.AdvertisedAdvice(f.RequestErr), do)
	return f
}

// IsUnreachable reports whether err means that a broker could not be reached or did not respond in time.
func (e *Env) IsUnreachable(err error) bool {
	if isFailureWithCause(err) || errors.As(err, new(*fs.PathError)) {
		return false // the error number of a file would pass for a net.Error
	}
	var network net.Error
	return errors.As(err, &network) || errors.Is(err, io.EOF) || errors.Is(err, context.DeadlineExceeded)
}

// reasonAndAdvice translates an error from the client library or the network into an explanation and advice for the user.
func (e *Env) reasonAndAdvice(err error) (why, do string) {
	var code *kerr.Error
	var dns *net.DNSError
	var network net.Error
	var authority x509.UnknownAuthorityError
	var hostname x509.HostnameError
	var invalid x509.CertificateInvalidError
	var record tls.RecordHeaderError
	var op *net.OpError // crypto/tls reports an alert from the peer with Op "remote error"
	elsewhere := "Is the broker running there? --bootstrap-server or BARNABAS_BOOTSTRAP names another one."
	switch {
	case isFailureWithCause(err):
		return err.Error(), ""
	case errors.Is(err, kerr.ClusterAuthorizationFailed) && e.isRejectedAsOtherUser():
		return localuser.Rule, localuser.Advice
	case errors.As(err, &code):
		return describeErrorCode(code) + " (" + code.Message + ")", AdviceForCode(code)
	case errors.Is(err, records.ErrHeldBack):
		return err.Error(), "`barnabas cluster status` has the cause and the next step."
	case errors.As(err, &dns) && !dns.IsTimeout:
		return "the host name " + dns.Name + " is not known",
			"If the broker advertises this name, set its advertised.listeners to an address that this machine can resolve."
	case errors.Is(err, platform.ErrConnectionRefused):
		return "nothing is listening on " + addressFromError(err, e.Bootstrap), elsewhere
	case errors.As(err, &authority):
		return "the broker's certificate is not signed by an authority that this client trusts",
			"ssl.truststore.location names the authority's certificate (PEM, PKCS12 or JKS) in the client's properties (--command-config)."
	case errors.As(err, &hostname):
		return "the broker's certificate is for another host: " + hostname.Error(),
			"Connect with a name that is in its certificate, or give it a certificate with this name (barnabas cert server)."
	case errors.As(err, &invalid):
		return "the broker's certificate is invalid: " + invalid.Error(), ""
	case errors.As(err, &op) && op.Op == "remote error":
		return "the broker refused the TLS connection: " + op.Err.Error(),
			e.probeProtocolMismatch("A listener with ssl.client.auth=required needs a client certificate that it trusts: ssl.keystore.location.")
	case errors.Is(err, io.EOF), errors.Is(err, platform.ErrConnectionReset), errors.Is(err, platform.ErrBrokenPipe), errors.As(err, &record):
		return "the broker at " + e.Bootstrap + " closed the connection", e.probeProtocolMismatch("It may not be a Kafka listener; check the broker's log.")
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no response from %s within %v", e.Bootstrap, e.Timeout), "--timeout waits longer. " + elsewhere
	case errors.As(err, &network):
		return network.Error(), elsewhere
	}
	return err.Error(), ""
}

// isRejectedAsOtherUser distinguishes the rejection by another user's local broker from a denial by an ACL, which has the same code. It asks
// only a broker on this machine, so that other denials cost no round trip.
func (e *Env) isRejectedAsOtherUser() bool {
	c, err := e.ClientConfig()
	servers := e.Addresses()
	if err != nil || len(servers) == 0 || c.Dial != nil || c.Protocol.TLS() || c.Protocol.SASL() {
		return false
	}
	host, _, _ := net.SplitHostPort(servers[0])
	own, _ := os.Hostname()
	isLocal := host == "localhost" || host == own || net.ParseIP(host).IsLoopback()
	return isLocal && probe.RejectsUser(e.Ctx, e.Network, servers[0])
}

// probeProtocolMismatch probes which security protocol the broker expects. If the client used a different one, it returns advice
// that says so. If not, it returns the argument otherwise.
func (e *Env) probeProtocolMismatch(otherwise string) string {
	c, err := e.ClientConfig()
	servers := e.Addresses()
	if err != nil || len(servers) == 0 || c.Dial != nil {
		return otherwise
	}
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	defer cancel()
	r, err := probe.Ask(ctx, e.Network, servers[0])
	want := c.Protocol.String()
	switch {
	case err != nil:
		return otherwise
	case !r.Kafka && !r.TLS:
		return servers[0] + " does not speak Kafka's protocol."
	case r.Kafka && r.SecurityProtocol() == want && !(r.ClientCertIsRequired && len(c.TLS.Certificates) == 0):
		return otherwise
	case !r.Kafka && c.TLS != nil && len(c.TLS.Certificates) > 0:
		return otherwise
	}
	return servers[0] + " " + r.String() + "; this client used security.protocol=" + want + ". --command-config names a file of client properties."
}

// describeErrorCode describes an error code for users. It replaces the standard description where that speaks in protocol terms.
func describeErrorCode(code *kerr.Error) string {
	switch code.Code {
	case kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code:
		return "there is no such topic or partition, or you may not see it"
	case kerr.GroupIDNotFound.Code:
		return "there is no such group"
	case kerr.NonEmptyGroup.Code:
		return "the group has members"
	}
	return lowerFirst(strings.TrimSuffix(code.Description, "."))
}

func addressFromError(err error, otherwise string) string {
	var op *net.OpError
	if errors.As(err, &op) && op.Addr != nil {
		return op.Addr.String()
	}
	return otherwise
}

// AdviceForCode returns advice that usually helps against an error code.
func AdviceForCode(code *kerr.Error) string {
	switch code.Code {
	case kerr.SaslAuthenticationFailed.Code:
		return "Check user and password, and sasl.mechanism; the broker's log has the reason."
	case kerr.SecurityDisabled.Code:
		return "The broker has no authorizer: authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer turns ACLs on."
	case kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code:
		return "`barnabas topic list` shows the topics that you may see."
	case kerr.TopicAlreadyExists.Code:
		return "--if-not-exists ignores this error; `barnabas topic alter` changes a topic."
	case kerr.InvalidReplicationFactor.Code:
		return "`barnabas cluster brokers` shows how many brokers there are."
	case kerr.NonEmptyGroup.Code, kerr.UnknownMemberID.Code:
		return "Stop the group's consumers first; `barnabas group describe` shows them."
	case kerr.GroupIDNotFound.Code:
		return "`barnabas group list` shows the existing groups."
	case kerr.GroupSubscribedToTopic.Code:
		return "Stop the consumers that read the topic first; `barnabas group describe` shows them."
	case kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.ClusterAuthorizationFailed.Code:
		return "The broker's log has the command that would allow it; `barnabas acl explain` shows the details."
	case kerr.UnsupportedVersion.Code:
		return "`barnabas cluster api-versions` shows what the broker supports."
	case kerr.NotEnoughReplicas.Code, kerr.NotEnoughReplicasAfterAppend.Code:
		return "min.insync.replicas requires more replicas than are in sync; `barnabas topic describe` shows them."
	}
	return ""
}

func lowerFirst(s string) string {
	if len(s) > 1 && s[0] >= 'A' && s[0] <= 'Z' && (s[1] < 'A' || s[1] > 'Z') {
		return string(s[0]|0x20) + s[1:]
	}
	return s
}
