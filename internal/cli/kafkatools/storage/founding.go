package storage

import (
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

const (
	quorumOptions = "--standalone, --initial-controllers and --no-initial-controllers"
	// firstScramLevel is the lowest metadata.version that can have SCRAM users.
	firstScramLevel = 11
)

// setControllers notes one of quorumOptions.
func (o *options) setControllers(value string) error {
	if o.controllers != "" && o.controllers != value {
		return errors.New("only one of " + quorumOptions + " is allowed")
	}
	o.controllers = value
	return nil
}

// checkControllers returns an error if the initial controllers are missing, or contradict the configuration.
func (o options) checkControllers(b *config.Broker) error {
	configured := b.Metadata.Controllers
	isStatic := len(configured) > 0 && configured[0].ID >= 0
	isDynamicController := len(configured) > 0 && !isStatic && !b.Metadata.NoController
	initial := o.voters
	switch {
	case o.controllers == "" && isDynamicController:
		return errors.New("a controller without controller.quorum.voters needs one of " + quorumOptions)
	case o.controllers == node.Standalone && b.Metadata.NoController:
		return errors.New("--standalone is only for a controller")
	case o.controllers == node.Standalone:
		initial = []raftstore.Voter{{NodeID: b.NodeID}}
	}
	if !isStatic || initial == nil {
		return nil
	}
	isUnknown := func(v raftstore.Voter) bool {
		return !slices.ContainsFunc(configured, func(c config.Voter) bool { return c.ID == v.NodeID })
	}
	if len(initial) != len(configured) || slices.ContainsFunc(initial, isUnknown) {
		return errors.New("controller.quorum.voters names other voters than --standalone or --initial-controllers: " +
			"remove the option, or use controller.quorum.bootstrap.servers")
	}
	return nil
}

// scramRecords returns the credentials for the values of --add-scram. They have neither the passwords nor the salted passwords.
func scramRecords(entries []string, minPasswordLength int) (records []metadata.Record, err error) {
	decider := controller.New(controller.Options{})
	for _, entry := range entries {
		u, err := auth.ParseScramUser(entry)
		if err != nil {
			return nil, fmt.Errorf("--add-scram: %w", err)
		}
		if err := u.CheckPasswordLength(minPasswordLength); err != nil {
			return nil, fmt.Errorf("--add-scram: %w", err)
		}
		credential, results := decider.AlterUserScramCredentials(metadata.EmptyImage(), nil, []metadata.ScramUpsertion{{User: u.Name,
			Mechanism: metadata.ScramMechanism(u.Hash), Iterations: u.Iterations, Salt: u.Salt, SaltedPassword: u.SaltedPassword()}})
		if results[0].Err != nil {
			return nil, fmt.Errorf("--add-scram: %w", results[0].Err)
		}
		records = append(records, credential...)
	}
	return decider.WithPasswordTimes(records), nil
}

// metadataKind returns what Apache Kafka's tool calls the metadata directory.
func (o options) metadataKind(nodeID int32) string {
	switch {
	case o.controllers == node.Standalone, slices.ContainsFunc(o.voters, func(v raftstore.Voter) bool { return v.NodeID == nodeID }):
		return "dynamic metadata voter"
	case o.voters != nil:
		return "dynamic metadata"
	}
	return "metadata"
}
