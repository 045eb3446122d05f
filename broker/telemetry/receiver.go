package telemetry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/barnabas-broker/barnabas/protocol"
	"google.golang.org/protobuf/encoding/protowire"
)

// receiver takes pushed metrics, one call at a time. metrics is an OTLP MetricsData
// message; the receiver does not keep it.
type receiver interface {
	receive(id protocol.UUID, client Client, terminating bool, metrics []byte) error
	close()
}

// openReceiver opens the receiver that barnabas.telemetry.receiver names. It returns nil if the value is empty or "off".
func openReceiver(value string, logger *slog.Logger) (receiver, error) {
	switch value {
	case "", "off":
		return nil, nil
	case "log":
		return logReceiver{logger}, nil
	}
	r, err := openFileReceiver(value)
	if err != nil {
		return nil, fmt.Errorf("barnabas.telemetry.receiver: %w", err)
	}
	return r, nil
}

// fileReceiver appends each payload to a file, prefixed with its length as a varint. Protocol Buffers libraries can read
// this format, for example with parseDelimitedFrom.
type fileReceiver struct {
	file   regularFile
	size   int64 // where the last complete message ends
	torn   bool  // the file ends in a partial message, because truncating it after a failed write also failed
	buffer []byte
}

// regularFile is what fileReceiver needs of an os.File.
type regularFile interface {
	io.WriteCloser
	Truncate(size int64) error
}

func openFileReceiver(path string) (receiver, error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return newPipeReceiver(file), nil
	}
	return &fileReceiver{file: file, size: info.Size()}, nil
}

func (r *fileReceiver) receive(_ protocol.UUID, _ Client, _ bool, metrics []byte) error {
	r.buffer = binary.AppendUvarint(r.buffer[:0], uint64(len(metrics)))
	r.buffer = append(r.buffer, metrics...)
	if r.torn {
		if err := r.file.Truncate(r.size); err != nil {
			return err
		}
		r.torn = false
	}
	n, err := r.file.Write(r.buffer)
	if cap(r.buffer) > 64<<10 {
		r.buffer = nil
	}
	if err != nil {
		// Half a message would make the rest of the file unreadable.
		r.torn = r.file.Truncate(r.size) != nil
		return err
	}
	r.size += int64(n)
	return nil
}

func (r *fileReceiver) close() {
	_ = r.file.Close() // client metrics are not durable, and receive has reported failed writes
}

// logReceiver logs one line per payload, with the client and the names of the first metrics.
type logReceiver struct{ logger *slog.Logger }

// loggedMetrics is how many names of metrics a line shows.
const loggedMetrics = 10

func (r logReceiver) receive(id protocol.UUID, client Client, terminating bool, metrics []byte) error {
	var names []string
	count := 0
	err := walkMetricNames(metrics, func(name []byte) {
		count++
		if count <= loggedMetrics {
			names = append(names, string(name))
		}
	})
	if err != nil {
		return err
	}
	r.logger.Info("client metrics", "clientInstanceId", id.String(), "clientId", client.ID,
		"software", client.SoftwareName+" "+client.SoftwareVersion, "peer", client.Address+":"+client.Port, "terminating", terminating,
		"bytes", len(metrics), "metrics", count, "first", names)
	return nil
}

func (r logReceiver) close() {}

var errNotOTLP = errors.New("not an OTLP MetricsData message")

// walkMetricNames calls fn with the name of each metric of an OTLP MetricsData message:
// resource_metrics (1), scope_metrics (2), metrics (2), name (1).
func walkMetricNames(b []byte, fn func(name []byte)) error {
	return walkFields(b, 1, func(resource []byte) error {
		return walkFields(resource, 2, func(scope []byte) error {
			return walkFields(scope, 2, func(metric []byte) error {
				return walkFields(metric, 1, func(name []byte) error {
					fn(name)
					return nil
				})
			})
		})
	})
}

// walkFields calls fn with the bytes of each length-delimited field of that number in a
// Protocol Buffers message.
func walkFields(b []byte, number protowire.Number, fn func([]byte) error) error {
	for len(b) > 0 {
		field, kind, tagSize := protowire.ConsumeTag(b)
		// OTLP has no groups, and skipping nested groups would take a deep recursion.
		if tagSize < 0 || kind == protowire.StartGroupType {
			return errNotOTLP
		}
		b = b[tagSize:]
		size := protowire.ConsumeFieldValue(field, kind, b)
		if size < 0 {
			return errNotOTLP
		}
		if field == number && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(b)
			if err := fn(value); err != nil {
				return err
			}
		}
		b = b[size:]
	}
	return nil
}
