package brokerd

import (
	"context"
	"errors"
	"time"

	"github.com/skiffmq/skiff/brokerd/lifecycle"
)

// controlledShutdown asks the controller to move this broker's leaderships, and waits until it has or the timeout
// expires.
func (b *Broker) controlledShutdown(r *running) error {
	if !b.cfg.ControlledShutdown {
		b.session.update(lifecycle.Life.ShutdownTimedOut)
		return nil
	}
	b.session.update(lifecycle.Life.Stop)
	timeout := time.NewTimer(b.cfg.ControlledShutdownTimeout)
	defer timeout.Stop()
	select {
	case <-b.session.stopped:
	case err := <-r.failed:
		return err
	case <-timeout.C:
		b.logger.Warn("controlled shutdown timed out; stopping anyway", "duration", b.cfg.ControlledShutdownTimeout)
		b.session.update(lifecycle.Life.ShutdownTimedOut)
	}
	return nil
}

// stop shuts down the server, the logs, the metadata follower and the session, in that order. It writes the clean-stop
// marker only if nothing failed.
func (b *Broker) stop(r *running, end context.CancelFunc, failed error) error {
	if failed != nil {
		b.reportExit(failed)
	}
	drain, cancel := context.WithTimeout(context.Background(), serverDrain)
	defer cancel()
	if err := b.server.Shutdown(drain); err != nil {
		b.logger.Warn("closed connections with requests still in flight", "error", err)
	}
	r.servers.Wait()
	b.closeCoordinators()
	err := b.replicas.Close()
	if failed != nil {
		b.warnOnError("the logs were not closed cleanly", err)
		err = failed // report the original cause
	}
	r.stopMetadata()
	r.metadata.Wait()
	if epoch := b.session.epoch(); err == nil && epoch >= 0 {
		err = b.writeCleanStops(epoch)
	}
	b.closeSession(r, failed)
	end()
	if err = errors.Join(err, b.release()); err == nil {
		b.logger.Info("broker stopped")
	}
	return err
}

func (b *Broker) warnOnError(what string, err error) {
	if err != nil {
		b.logger.Warn(what, "error", err)
	}
}

// die implements Kill.
func (b *Broker) die(r *running, end context.CancelFunc) error {
	end()
	cut, cancel := context.WithCancel(context.Background())
	cancel()
	_ = b.server.Shutdown(cut) // the error only reports the intended cancellation
	b.closeCoordinators()
	b.replicas.Abandon()
	r.servers.Wait()
	r.session.Wait()
	r.reporting.Wait()
	r.metadata.Wait()
	return errors.Join(ErrKilled, b.release())
}

// closeSession stops the session. After a clean shutdown it first sends a goodbye heartbeat.
func (b *Broker) closeSession(r *running, failed error) {
	if failed != nil || b.session.epoch() < 0 {
		r.stopSession()
	}
	close(b.session.leaving)
	cut := time.AfterFunc(2*goodbyeTimeout, r.stopSession)
	r.session.Wait()
	cut.Stop()
	r.stopSession()
	r.reporting.Wait()
}
