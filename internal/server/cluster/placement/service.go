package placement

import (
	"dmalloc/internal/server/cluster/leadership"
	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Host is what this package needs of its node: mostly the failure detector's view of the other nodes.
type Host interface {
	service.Host

	// NotAlive reports whether another node is in any state other than alive.
	NotAlive(message.NodeID) bool
	// Suspect reports whether a node does not respond, but has not been declared dead yet.
	Suspect(message.NodeID) bool
	// Dead reports whether a node has been declared dead.
	Dead(message.NodeID) bool
	// DeadOrUnknown reports whether another node is dead, or has not been heard from since this one started.
	DeadOrUnknown(message.NodeID) bool
	// LostNodes returns the nodes that have been dead long enough to be replaced.
	LostNodes() map[message.NodeID]bool
}

// Config is what the service needs besides its host.
type Config struct {
	Resources *resources.Service    // knows the usage and the capacity of the companies
	Transfers *leadership.Transfers // moves the leadership away from a replica that leaves
	Stats     *stats.Stats          // counts the moves
	Refresh   func()                // fetches the directory
	// Propose sends a request to the log of a replica's company.
	Propose func(*owner.Replica, *message.Message, service.Reply)
}

// Service plans the placement of replicas if this node leads the directory, and carries it out for the companies that it leads.
type Service struct {
	host Host
	cfg  Config

	planning wait.SingleTask   // runs planChanges
	changes  membershipChanges // used only by that task
}

// New returns the service.
func New(host Host, cfg Config) *Service {
	return &Service{host: host, cfg: cfg, changes: membershipChanges{}}
}

// Service returns the hook that plans. The node's reconcile loop calls ReconcileMembership and ReconcileCapacity itself, for each
// company that the node leads.
func (s *Service) Service() service.Service { return service.Service{Name: "placement", Tick: s.tick} }
