package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// readOperatorKeys returns the node's keys, or nil if it has none. It rejects settings under which nothing would be protected.
func readOperatorKeys(ctx context.Context, c *config.Config, store metadata.StoreKind) (*keys.Source, error) {
	b := c.Broker()
	command, _ := c.Value(keyCommandKey)
	source, err := keys.OpenSource(ctx, b.Encryption.KeyFile, command)
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read the key for encryption: %w", err)
	case source == nil && b.Encryption.IsDefault:
		return nil, errors.New("barnabas.encryption=true needs a key: write one with `barnabas key create FILE`, and set barnabas.encryption.key.file")
	case source != nil && store.Supports(metadata.Encryption) != nil:
		return nil, errors.New("a cluster with ZooKeeper or with Apache Kafka's controllers cannot be encrypted, because brokers of Apache Kafka can join it: " +
			"set barnabas.encryption.key.file or barnabas.encryption.key.command after the migration")
	}
	if b.Encryption.KeyFile != "" {
		for _, dir := range append([]string{b.MetadataLogDir}, b.LogDirs...) {
			if inside, err := filepath.Rel(resolvedPath(dir), resolvedPath(b.Encryption.KeyFile)); err == nil && filepath.IsLocal(inside) {
				return nil, fmt.Errorf("barnabas.encryption.key.file is in the data directory %s, so each copy of the data would have its key: move the file", dir)
			}
		}
	}
	return source, nil
}

// resolvedPath returns a path without links. It is empty if the file does not exist.
func resolvedPath(path string) string {
	path, _ = filepath.Abs(path)
	path, _ = filepath.EvalSymlinks(path)
	return path
}

// startEncryption checks that the node has the cluster's key. It gives the cluster a key if this is the last node to get one, and
// makes barnabas.encryption=true of the node's file the cluster's default.
func (n *Node) startEncryption(ctx context.Context) error {
	store := n.store
	if store.Supports(metadata.Encryption) != nil {
		return nil
	}
	if err := store.RequireKey(ctx); err != nil || n.operatorKeys == nil {
		return err
	}
	isDefault := n.opts.Config.Broker().Encryption.IsDefault
	if store.Image().OperatorKey() == "" {
		err := store.RotateKey(ctx, metadata.KeyRotation{OperatorKey: n.operatorKeys.Known()[0].String()})
		if err != nil && isDefault {
			return fmt.Errorf("barnabas.encryption=true needs the key on all nodes, so start them with only the key first: %w", err)
		}
		if err != nil {
			n.logger.Warn("nothing is encrypted until all nodes have the key", "err", err, "do", "barnabas key status")
			return nil
		}
		n.noteStartChange("key.rotate", "Key:"+store.Image().OperatorKey(), "make it the cluster's first key")
	}
	n.logger.Info("the cluster has a key for encryption at rest", "key", store.Image().OperatorKey())
	value, isSet := store.Image().Config(metadata.BrokerResource, "")[metadata.EncryptionKey]
	if isDefault && isSet && !metadata.IsTrue(value) {
		n.logger.Warn("new topics are not encrypted: the cluster's dynamic setting overrides barnabas.encryption=true",
			"do", "barnabas config set cluster barnabas.encryption=true")
	}
	if !isDefault || isSet {
		return nil
	}
	results, err := store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
		Changes:  []metadata.ConfigChange{{Name: metadata.EncryptionKey, Value: new("true")}},
	}}})
	if err == nil {
		err = results[0].Err
	}
	if err != nil {
		return fmt.Errorf("make barnabas.encryption=true the default of the cluster: %w", err)
	}
	n.noteStartChange("IncrementalAlterConfigs", "BROKER:", "SET "+metadata.EncryptionKey+"=true")
	return nil
}

// noteStartChange keeps a change for recordStartChanges.
func (n *Node) noteStartChange(api, resource, what string) {
	n.startChanges = append(n.startChanges, audit.OwnChange{API: api, Changes: []audit.Change{{Resource: resource, What: what}}})
}

// recordStartChanges is called once, when the audit log is open.
func (n *Node) recordStartChanges(to *audit.Log) {
	for _, c := range n.startChanges {
		to.RecordDone(c)
	}
}
