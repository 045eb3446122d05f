package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// noEnd is the end offset of an application that reads for ever.
const noEnd = -1

// application is one of the command start.
type application struct {
	name, topic string
	servers     []string
}

func (a application) report(event string, text any) {
	fmt.Println(a.name, event, strings.ReplaceAll(fmt.Sprint(text), "\n", " "))
}

func (a application) run(main func(application) error) {
	if err := main(a); err != nil {
		a.report("fatal", err)
		return
	}
	a.report("end", "")
}

// retryAfter reports an error after which the client can still be used.
func (a application) retryAfter(err error) {
	a.report("failed", err)
	time.Sleep(time.Second)
}

// write does not return.
func (a application) write(send func(value []byte) error) error {
	for number := 0; ; number++ {
		if err := send([]byte(strconv.Itoa(number))); err != nil {
			a.report("failed", err)
		} else {
			a.report("ok", number)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// The clients of franz-go recover from the errors that a poll returns, so those are only printed.
func (franzGo) applications() map[string]func(application) error {
	ctx := context.Background()
	open := func(a application, more ...kgo.Opt) *kgo.Client {
		c, err := kgo.NewClient(append(more, kgo.SeedBrokers(a.servers...))...)
		if err != nil {
			log.Fatal(err)
		}
		return c
	}
	follow := func(a application, c *kgo.Client, end int64) error {
		defer c.Close()
		for {
			fetches := c.PollFetches(ctx)
			fetches.EachError(func(_ string, _ int32, err error) { log.Println(a.name, err) })
			for r := range fetches.RecordsAll() {
				a.report("ok", r.Offset)
				if r.Offset+1 == end {
					return nil
				}
			}
		}
	}
	return map[string]func(application) error{
		"write": func(a application) error {
			c := open(a)
			return a.write(func(value []byte) error {
				return c.ProduceSync(ctx, &kgo.Record{Topic: a.topic, Value: value}).FirstErr()
			})
		},
		"stray": func(a application) error {
			c := open(a, kgo.AllowAutoTopicCreation())
			return a.write(func(value []byte) error {
				if number, _ := strconv.Atoi(string(value)); number%25 == 1 {
					c.Produce(ctx, &kgo.Record{Topic: fmt.Sprint(a.topic, ".missing.", number), Value: value}, nil)
				}
				return c.ProduceSync(ctx, &kgo.Record{Topic: a.topic, Value: value}).FirstErr()
			})
		},
		"subscribe": func(a application) error {
			return follow(a, open(a, kgo.ConsumerGroup(a.name), kgo.ConsumeTopics(a.topic)), noEnd)
		},
		"assign": func(a application) error {
			committed, err := kadm.NewClient(open(a)).FetchOffsets(ctx, a.name)
			if err := cmp.Or(err, committed.Error()); err != nil {
				return err
			}
			return follow(a, open(a, kgo.ConsumePartitions(committed.KOffsets())), noEnd)
		},
		"scan": func(a application) error {
			c := open(a, kgo.ConsumeTopics(a.topic))
			ends, err := kadm.NewClient(c).ListEndOffsets(ctx, a.topic)
			if err := cmp.Or(err, ends.Error()); err != nil {
				return err
			}
			return follow(a, c, ends[a.topic][0].Offset)
		},
	}
}

// A writer of kafka-go asks for acks=1, because it has no acknowledgements by default.
func (kafkaGo) applications() map[string]func(application) error {
	ctx := context.Background()
	follow := func(a application, r *kafka.Reader, stopsAtEnd bool) error {
		for {
			m, err := r.FetchMessage(ctx)
			if err != nil {
				a.retryAfter(err)
				continue
			}
			a.report("ok", m.Offset)
			switch {
			case !stopsAtEnd:
				if err := r.CommitMessages(ctx, m); err != nil {
					a.retryAfter(err)
				}
			case m.Offset+1 >= m.HighWaterMark:
				return r.Close()
			}
		}
	}
	return map[string]func(application) error{
		"write": func(a application) error {
			w := &kafka.Writer{Addr: kafka.TCP(a.servers...), Topic: a.topic, RequiredAcks: kafka.RequireOne}
			return a.write(func(value []byte) error { return w.WriteMessages(ctx, kafka.Message{Value: value}) })
		},
		"subscribe": func(a application) error {
			return follow(a, kafka.NewReader(kafka.ReaderConfig{Brokers: a.servers, Topic: a.topic, GroupID: a.name}), false)
		},
		"scan": func(a application) error {
			return follow(a, kafka.NewReader(kafka.ReaderConfig{Brokers: a.servers, Topic: a.topic}), true)
		},
	}
}

func (saramaClient) applications() map[string]func(application) error {
	with := func(main func(application, sarama.Client) error) func(application) error {
		return func(a application) error {
			config := sarama.NewConfig()
			config.Producer.Return.Successes = true // a synchronous producer requires it
			c, err := sarama.NewClient(a.servers, config)
			if err != nil {
				return err
			}
			return main(a, c)
		}
	}
	return map[string]func(application) error{
		"write": with(func(a application, c sarama.Client) error {
			p, err := sarama.NewSyncProducerFromClient(c)
			if err != nil {
				return err
			}
			return a.write(func(value []byte) error {
				_, _, err := p.SendMessage(&sarama.ProducerMessage{Topic: a.topic, Value: sarama.ByteEncoder(value)})
				return err
			})
		}),
		"subscribe": with(func(a application, c sarama.Client) error {
			g, err := sarama.NewConsumerGroupFromClient(a.name, c)
			if err != nil {
				return err
			}
			for {
				if err := g.Consume(context.Background(), []string{a.topic}, saramaMember{a}); err != nil {
					a.retryAfter(err)
				}
			}
		}),
		"assign": with(func(a application, c sarama.Client) error {
			offsets, err := sarama.NewOffsetManagerFromClient(a.name, c)
			if err != nil {
				return err
			}
			committed, err := offsets.ManagePartition(a.topic, 0)
			if err != nil {
				return err
			}
			from, _ := committed.NextOffset()
			return followWithSarama(a, c, from, noEnd)
		}),
		"scan": with(func(a application, c sarama.Client) error {
			end, err := c.GetOffset(a.topic, 0, sarama.OffsetNewest)
			if err != nil {
				return err
			}
			return followWithSarama(a, c, 0, end)
		}),
	}
}

func followWithSarama(a application, c sarama.Client, from, end int64) error {
	consumer, err := sarama.NewConsumerFromClient(c)
	if err != nil {
		return err
	}
	partition, err := consumer.ConsumePartition(a.topic, 0, from)
	if err != nil {
		return err
	}
	defer partition.AsyncClose()
	for m := range partition.Messages() {
		a.report("ok", m.Offset)
		if m.Offset+1 == end {
			return nil
		}
	}
	return sarama.ErrOffsetOutOfRange // only that closes the channel
}

type saramaMember struct{ application }

func (saramaMember) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaMember) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (a saramaMember) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		a.report("ok", m.Offset)
		s.MarkMessage(m, "")
	}
	return nil
}
