package zkstore

import (
	"context"
	"errors"

	"github.com/go-zookeeper/zk"
)

// sequencePath is the znode whose version counts the broker ids allocated so far.
const sequencePath = "/brokers/seqid"

// DrawBrokerID allocates a broker id that is greater than reserved and has never been allocated before.
func DrawBrokerID(ctx context.Context, opts Options, reserved int32) (int32, error) {
	opts.setDefaults()
	ctx, cancel := context.WithTimeout(ctx, opts.ConnectTimeout)
	defer cancel()
	session, err := connect(ctx, &opts)
	if err != nil {
		return -1, err
	}
	defer session.close()
	if err := session.ensurePaths((&Store{opts: opts}).aclFor, sequencePath); err != nil {
		return -1, err
	}
	for {
		responses, err := session.multi(&zk.SetDataRequest{Path: sequencePath, Version: -1})
		switch {
		case err == nil:
			return reserved + responses[0].Stat.Version, nil
		case !errors.Is(err, errUnknown) || ctx.Err() != nil: // a retry may skip an id, which is harmless
			return -1, err
		}
	}
}
