package telemetry

import (
	"encoding/binary"
	"errors"
	"os"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// pipeReceiver writes metrics to a pipe or device, in the same format as fileReceiver. The reader of a pipe may stall, so a
// single goroutine writes, and clients never wait for it. Metrics are rejected while too much is queued.
type pipeReceiver struct {
	// Constant.
	file  *os.File
	queue chan []byte
	stop  chan struct{} // closed to make the writer drain the queue and exit
	ended chan struct{} // closed when the writer has exited

	queued  atomic.Int64          // bytes that are queued or being written
	failure atomic.Pointer[error] // the error of a failed write; the next call of receive returns it
}

const (
	// pipeQueueLength and pipeQueueBytes limit the queue. An empty queue accepts a payload of any size.
	pipeQueueLength = 1024
	pipeQueueBytes  = 4 << 20
	// pipeDrainTime is how long close waits for the queue to be written.
	pipeDrainTime = time.Second
)

var errPipeStalled = errors.New("the reader of barnabas.telemetry.receiver does not keep up")

func newPipeReceiver(file *os.File) *pipeReceiver {
	r := &pipeReceiver{file: file, queue: make(chan []byte, pipeQueueLength), stop: make(chan struct{}), ended: make(chan struct{})}
	go r.writeLoop()
	return r
}

func (r *pipeReceiver) receive(_ protocol.UUID, _ Client, _ bool, metrics []byte) error {
	if err := r.failure.Swap(nil); err != nil {
		return *err
	}
	message := binary.AppendUvarint(make([]byte, 0, len(metrics)+binary.MaxVarintLen64), uint64(len(metrics)))
	message = append(message, metrics...)
	size := int64(len(message))
	if queued := r.queued.Add(size); queued > pipeQueueBytes && queued > size {
		r.queued.Add(-size)
		return errPipeStalled
	}
	select {
	case r.queue <- message:
		return nil
	default:
		r.queued.Add(-size)
		return errPipeStalled
	}
}

func (r *pipeReceiver) writeLoop() {
	defer close(r.ended)
	for {
		select {
		case message := <-r.queue:
			r.write(message)
		case <-r.stop:
			for {
				select {
				case message := <-r.queue:
					r.write(message)
				default:
					return
				}
			}
		}
	}
}

func (r *pipeReceiver) write(message []byte) {
	if _, err := r.file.Write(message); err != nil {
		r.failure.Store(&err)
	}
	r.queued.Add(-int64(len(message)))
}

// close waits up to pipeDrainTime for the queue to be written. A write to a device without deadlines, such as a terminal,
// may still be blocked when close returns.
func (r *pipeReceiver) close() {
	_ = r.file.SetWriteDeadline(time.Now().Add(pipeDrainTime))
	close(r.stop)
	select {
	case <-r.ended:
	case <-time.After(2 * pipeDrainTime):
	}
	_ = r.file.Close()
}
