package zkstore

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// marksNode is [metadata.TopicMarks] in the znode of a topic's settings, so that a mark and its setting change together. It has the
// topic's id, because a broker reads the settings of a new topic before it knows that topic.
type marksNode struct {
	TopicID  string `json:"topic_id"`
	MinISR   int    `json:"min_insync_replicas,omitempty"`
	Replicas int    `json:"replicas,omitempty"`
}

// topicConfigData returns the content of the znode with the settings of a topic.
func topicConfigData(image *metadata.Image, t *metadata.Topic) []byte {
	node := configNode{Version: 1, Config: image.Config(metadata.TopicResource, t.Name)}
	if node.Config == nil {
		node.Config = map[string]string{}
	}
	if marks := image.Marks(t.ID); marks != (metadata.TopicMarks{}) {
		node.Marks = marksNode{TopicID: t.ID.String(), MinISR: marks.MinISR, Replicas: marks.Replicas}
	}
	return encode(&node)
}

// withRemarkedTopics returns the resources whose settings have changed, and the topics of which only the marks have.
func withRemarkedTopics(delta *metadata.Delta) []metadata.ConfigResource {
	resources, isListed := slices.Clone(delta.Configs), map[metadata.ConfigResource]bool{}
	for _, r := range resources {
		isListed[r] = true
	}
	for _, t := range delta.RemarkedTopics() {
		if r := (metadata.ConfigResource{Type: metadata.TopicResource, Name: t.Name}); !isListed[r] {
			resources = append(resources, r)
		}
	}
	return resources
}

// markChanges returns the records that give a topic the marks that its znode has now.
func (r *reader) markChanges(topic string, node marksNode) (records []metadata.Record) {
	id, err := protocol.ParseUUID(node.TopicID)
	if known := r.image.Topic(topic); known != nil && known.ID != id && r.image.Marks(known.ID) != (metadata.TopicMarks{}) {
		records = append(records, metadata.TopicMarks{}.Record(known.ID))
	}
	if marks := (metadata.TopicMarks{MinISR: node.MinISR, Replicas: node.Replicas}); err == nil && marks != r.image.Marks(id) {
		records = append(records, marks.Record(id))
	}
	return records
}

// forSettings returns the controller that decides on a change of settings, which any broker writes itself.
func (s *Store) forSettings(c *controller.Controller) *controller.Controller {
	if s.ZooKeeperStatus().HasApacheController {
		return c.UnderApache()
	}
	return c
}

const (
	// defaultsDelay gathers the changes for one pass over the topics.
	defaultsDelay = time.Second
	// defaultsRetryPause follows a pass that has failed.
	defaultsRetryPause = 10 * time.Second
)

// defaultsKeeper calls [controller.Controller.KeepDefaults] after changes of the metadata, while this broker is the controller.
// Store.watchLoop calls run when the timer fires.
type defaultsKeeper struct {
	store *Store
	timer *time.Timer
	isDue atomic.Bool // the timer is set
	stop  func()
}

func (s *Store) newDefaultsKeeper() *defaultsKeeper {
	k := &defaultsKeeper{store: s, timer: time.NewTimer(time.Hour)}
	k.timer.Stop()
	k.stop = s.Subscribe(func(d *metadata.Delta, image *metadata.Image) {
		if image.ControllerID() == s.opts.NodeID && (d.Controller || len(d.Partitions)+len(d.Configs)+len(d.Brokers) > 0) {
			k.runAfter(defaultsDelay)
		}
	})
	return k
}

func (k *defaultsKeeper) runAfter(delay time.Duration) {
	if !k.isDue.Swap(true) {
		k.timer.Reset(delay)
	}
}

func (k *defaultsKeeper) run() {
	s := k.store
	s.mu.Lock()
	defer s.mu.Unlock()
	k.isDue.Store(false)
	if !s.isController.Load() {
		return
	}
	// A topic whose znode cannot be written must not hold up the others.
	rejected := rejections{}
	for {
		err := s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
			return rejected.dropRecords(m, c.KeepDefaults(m)), nil
		})
		if err == nil {
			return
		}
		s.logger.Warn("the default of min.insync.replicas cannot be brought up to date", "err", err)
		if !rejected.add(err) {
			k.runAfter(defaultsRetryPause)
			return
		}
	}
}

// add notes the topic or broker for which ZooKeeper has rejected a change. It reports whether err names one that was not known.
func (all rejections) add(err error) bool {
	rejected, ok := errors.AsType[*rejectedError](err)
	if !ok {
		return false
	}
	subject, ok := subjectOf(rejected.path)
	if !ok || all[subject] != nil {
		return false
	}
	all[subject] = rejected.reason
	return true
}
