package console

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// changeTimeoutMs is how long the controller may take for a change.
const changeTimeoutMs = int32(pageTimeout / 2 / 1e6)

// topicChangeForm returns a form for the topic named in the URL. The user must be allowed to describe the topic.
func (v *pageRequest) topicChangeForm(title, path string) (*changeForm, *topicMetadata, error) {
	t, err := v.cluster.topic(v.r.PathValue("topic"))
	if err != nil {
		return nil, nil, err
	}
	back := "/topics/" + t.name
	return &changeForm{Title: title, Button: title, Section: "topics", Back: back, BackText: t.name, Action: back + path}, t, nil
}

func (v *pageRequest) addPartitions() error {
	c, t, err := v.topicChangeForm("Add partitions", "/partitions")
	if err != nil {
		return err
	}
	c.Back += "?tab=partitions"
	count := v.trimmedFormValue("partitions")
	c.Text = fmt.Sprintf("The topic has %s. After you add partitions, new records may go to a different partition "+
		"than older records with the same key. Partitions cannot be removed.", ops.FormatCount(len(t.partitions), "partition"))
	c.Fields = []formField{{Name: "partitions", Label: "New total number of partitions", Value: count, Kind: "text", Required: true}}
	c.Command = suggest.Command("barnabas topic alter %s -p %s", t.name, cmp.Or(count, "N"))
	c.run = func() error {
		n, err := strconv.ParseInt(count, 10, 32)
		if err != nil {
			return inputError(fmt.Sprintf("%q is not a valid number of partitions", count))
		}
		req := withLatestVersion(kmsg.NewPtrCreatePartitionsRequest())
		req.Topics, req.TimeoutMillis = []kmsg.CreatePartitionsRequestTopic{{Topic: t.name, Count: int32(n)}}, changeTimeoutMs
		resp, err := sendRequest[*kmsg.CreatePartitionsResponse](v.cluster, anyBroker, req)
		if err != nil {
			return err
		}
		return singleResultError(resp.Topics, func(r kmsg.CreatePartitionsResponseTopic) error {
			return responseError(r.ErrorCode, r.ErrorMessage, acl.Alter, acl.Topic(t.name))
		})
	}
	return v.serveChange(c)
}

func (v *pageRequest) deleteTopic() error {
	c, t, err := v.topicChangeForm("Delete the topic", "/delete")
	if err != nil {
		return err
	}
	if c.Text, err = v.describeDeletion(t.name); err != nil {
		return err
	}
	c.Destroys, c.done = true, "/topics"
	c.Fields = []formField{{Name: "confirm", Label: "Name of the topic", Help: "Type it to confirm.", Kind: "text", Required: true}}
	c.Command = suggest.Command("barnabas topic delete %s", t.name)
	c.run = func() error {
		if v.trimmedFormValue("confirm") != t.name {
			return inputError("this is not the name of the topic")
		}
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Version, req.TopicNames, req.TimeoutMillis = 5, []string{t.name}, changeTimeoutMs
		resp, err := sendRequest[*kmsg.DeleteTopicsResponse](v.cluster, anyBroker, req)
		if err != nil {
			return err
		}
		return singleResultError(resp.Topics, func(r kmsg.DeleteTopicsResponseTopic) error {
			return responseError(r.ErrorCode, r.ErrorMessage, acl.Delete, acl.Topic(t.name))
		})
	}
	return v.serveChange(c)
}

func (v *pageRequest) deleteGroup() error {
	id := v.r.URL.Query().Get("id")
	p, err := v.groupPage(id)
	if err != nil {
		return err
	}
	query := "?" + queryOf("id", id)
	return v.serveChange(&changeForm{Title: "Delete the group", Button: "Delete the group", Section: "groups", Back: "/group" + query, BackText: id,
		Action: "/group/delete" + query, Destroys: true, done: "/groups", Command: suggest.Command("barnabas group delete %s", id),
		Text: fmt.Sprintf("The committed offsets of %s are deleted. Its consumers then begin where their auto.offset.reset says. This cannot be undone.", id),
		run: func() error {
			req := withLatestVersion(kmsg.NewPtrDeleteGroupsRequest())
			req.Groups = []string{id}
			resp, err := sendRequest[*kmsg.DeleteGroupsResponse](v.cluster, p.Coordinator, req)
			if err != nil {
				return err
			}
			return singleResultError(resp.Groups, func(r kmsg.DeleteGroupsResponseGroup) error {
				if protocol.ErrorCode(r.ErrorCode) == protocol.ErrNonEmptyGroup {
					return inputError("the group has members: stop its consumers, then delete it")
				}
				return responseError(r.ErrorCode, nil, acl.Delete, acl.Group(id))
			})
		}})
}

// singleResultError checks that a response contains exactly one result, and returns that result's error.
func singleResultError[R any](results []R, errorOf func(R) error) error {
	if len(results) != 1 {
		return fmt.Errorf("the broker returned %d results for one change", len(results))
	}
	return errorOf(results[0])
}
