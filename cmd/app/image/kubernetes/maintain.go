package kubernetes

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// renewInterval is the time between two checks of the Secrets. A certificate is due for 60 days.
	renewInterval = time.Hour
	// retryInterval is the pause after a failure. A rolling update of the quorum causes some.
	retryInterval = 3 * time.Second
)

// Maintain sets up the cluster once, and renews certificates until ctx is done. It retries after every failure, and
// passes the result of each attempt to report.
//
// The voters are not applied again later. This process still runs while the hook of the next upgrade removes some.
func (r *Release) Maintain(ctx context.Context, report func(error)) {
	for done := false; ; {
		err := r.writeSecrets(ctx, time.Now())
		if err == nil && !done {
			err = r.setUp(ctx)
			done = err == nil
		}
		if ctx.Err() != nil {
			return
		}
		report(err)
		pause, fix := retryInterval, ""
		if e, ok := errors.AsType[*exit.Error](err); ok {
			fix = e.Fix
		}
		if err == nil {
			pause = renewInterval
		} else {
			r.Logger.Error("attempt failed, retrying", "error", err, "fix", fix)
		}
		sleep.For(ctx, pause)
	}
}

// setUp applies the voters, records the cluster id, and gives the super user and the console their access.
func (r *Release) setUp(ctx context.Context) error {
	var record object[string]
	err := r.API.get(ctx, r.recordPath(), &record)
	if err != nil { // also if it is missing: it may have had a cluster id
		return err
	}
	clusterID := record.Data[clusterIDKey]
	if err := r.Skiff(ctx, "", r.applyVoters(clusterID)...); err != nil {
		return err
	}
	if clusterID == "" {
		if clusterID, err = r.ClusterID(ctx); err != nil {
			return err
		}
		if _, err := r.API.send(ctx, http.MethodPatch, r.recordPath(), object[string]{Data: map[string]string{clusterIDKey: clusterID}}); err != nil {
			return err
		}
		r.Logger.Info("cluster id recorded", "cluster_id", clusterID)
	}
	if r.Certificates == None {
		return nil
	}
	superuser, err := r.readSecret(ctx, superuserSecret)
	if err != nil {
		return err
	}
	if err := r.Skiff(ctx, string(superuser.Data[passwordKey]), "user", "set", pki.Admin); err != nil {
		return err
	}
	return r.Skiff(ctx, "", "acl", "add", "--allow-principal", "User:CN="+consoleUser, "--operation", "describe",
		"--cluster", "--topic", "*", "--group", "*", "--transactional-id", "*")
}
