// Package lifecycle is the state machine of a broker from start to shutdown (KIP-631). It is Kafka's
// BrokerLifecycleManager without timers or I/O, so that both brokerd's session and the simulator can drive it.
package lifecycle

import "time"

// State is a lifecycle state. The names are those of Kafka's BrokerState.
type State uint8

const (
	// StateStarting lasts until the broker's metadata contains its own registration.
	StateStarting State = iota
	// StateRecovery means that the metadata has caught up, but the broker is fenced.
	StateRecovery
	// StateRunning means that the broker is unfenced.
	StateRunning
	// StatePendingControlledShutdown means that the controller is moving leaderships to other brokers.
	StatePendingControlledShutdown
	// StateShuttingDown means that the controlled shutdown has finished or timed out.
	StateShuttingDown
)

// String is Kafka's name of the state.
func (s State) String() string {
	switch s {
	case StateStarting:
		return "STARTING"
	case StateRecovery:
		return "RECOVERY"
	case StateRunning:
		return "RUNNING"
	case StatePendingControlledShutdown:
		return "PENDING_CONTROLLED_SHUTDOWN"
	case StateShuttingDown:
		return "SHUTTING_DOWN"
	default:
		return "UNKNOWN"
	}
}

// EagerInterval is the heartbeat interval while Life.Eager is true. It is short so that starts and shutdowns are fast.
const EagerInterval = 50 * time.Millisecond

// Life is a broker's lifecycle state. Each event is a method that returns the next state.
type Life struct {
	State State
	// Epoch is the broker epoch, or -1 without a valid registration.
	Epoch int64
	// Ready is true once the logs and listeners are open.
	Ready bool
}

// New returns the initial state.
func New() Life { return Life{State: StateStarting, Epoch: -1} }

// MustRegister reports whether the broker has to register before it sends heartbeats.
func (l Life) MustRegister() bool { return l.Epoch < 0 && l.State < StateShuttingDown }

// Registered records the broker epoch that the controller assigned.
func (l Life) Registered(epoch int64) Life {
	l.Epoch = epoch
	return l
}

// CaughtUp records that the broker's metadata contains its own registration.
func (l Life) CaughtUp() Life {
	if l.State == StateStarting {
		l.State = StateRecovery
	}
	return l
}

// NowReady records that the broker can serve clients.
func (l Life) NowReady() Life {
	l.Ready = true
	return l
}

// Stale records that the controller rejected the broker epoch. The broker registers again with the same incarnation id.
func (l Life) Stale() Life {
	l.Epoch = -1
	if l.State == StateRunning {
		l.State = StateRecovery
	}
	return l
}

// Answered applies a heartbeat response.
func (l Life) Answered(isFenced, shouldShutDown bool) Life {
	switch {
	case l.State == StatePendingControlledShutdown && shouldShutDown:
		l.State = StateShuttingDown
	case l.State == StateRecovery && !isFenced:
		l.State = StateRunning
	case l.State == StateRunning && isFenced:
		l.State = StateRecovery
	}
	return l
}

// Stop starts a shutdown. A fenced broker leads no partitions, so it skips the controlled shutdown.
func (l Life) Stop() Life {
	switch l.State {
	case StateRunning:
		l.State = StatePendingControlledShutdown
	case StateStarting, StateRecovery:
		l.State = StateShuttingDown
	case StatePendingControlledShutdown, StateShuttingDown:
	}
	return l
}

// ShutdownTimedOut records that the controlled shutdown timed out.
func (l Life) ShutdownTimedOut() Life {
	l.State = StateShuttingDown
	return l
}

// Heartbeat holds the flags of a heartbeat request.
type Heartbeat struct{ WantFence, WantShutDown bool }

// NextHeartbeat returns the flags of the next heartbeat. A broker asks to stay fenced until it is ready.
func (l Life) NextHeartbeat() Heartbeat {
	stopping := l.State >= StatePendingControlledShutdown
	return Heartbeat{WantFence: !stopping && (!l.Ready || l.State == StateStarting), WantShutDown: stopping}
}

// Eager reports whether the broker is waiting for the controller to unfence it or to allow its shutdown.
func (l Life) Eager() bool {
	return (l.State == StateRecovery && l.Ready) || l.State == StatePendingControlledShutdown
}
