package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/model/health"

	"github.com/estorajed/estorajed/internal/api/admin"
	"github.com/estorajed/estorajed/internal/base/exclusive"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// commands implements admin.Commands. Most commands only store the operator's request in etcd (cluster.Intent), and the
// Rebalancer carries it out.
type commands struct{ *Node }

// progressHint returns a hint on how to watch or resume partition moves. Commands append the hint to their answers.
func (n *Node) progressHint() string {
	if n.cluster.Intent().Hold != "" {
		return "; however, nothing moves yet: moves are on hold until you run 'estorajed resume'"
	}
	return "; 'estorajed status' shows the progress"
}

// listenAdmin opens the admin port. Another node on the same machine may be using that port, so failing to open it does
// not stop this node from starting.
func (n *Node) listenAdmin(ctx context.Context) {
	if n.config.AdminPort == 0 {
		return
	}
	host, _, _ := net.SplitHostPort(admin.Address(n.config.Host, n.config.AdminPort))
	l, err := exclusive.Port(ctx, "admin-port", host, n.config.AdminPort)
	if err != nil {
		n.logger.Info("the admin port cannot be opened; send commands like 'estorajed drain' to another node", "why", err)
		return
	}
	n.adminListener = l
}

// serveAdmin serves commands on the admin port, if that port is open.
func (n *Node) serveAdmin(ctx context.Context) error {
	if n.adminListener == nil {
		<-ctx.Done()
		return nil
	}
	return admin.Serve(ctx, n.adminListener, commands{n})
}

// Cluster is the id of the cluster.
func (c commands) IsNamed(name string) bool {
	host, port, _ := net.SplitHostPort(name)
	own, ip := c.listener.Addr().(*net.TCPAddr), net.ParseIP(host)
	isOwnHost := host == c.config.Host || host == c.config.Bind || ip.Equal(own.IP) || own.IP.IsUnspecified() && (ip.IsLoopback() || host == "localhost")
	return name == c.clusterID() || isOwnHost && port == strconv.Itoa(own.Port)
}

func (c commands) Drain(ctx context.Context, node string) (string, error) {
	return c.drainNode(ctx, node, 0)
}

// drainNode asks for all partitions to be moved off a node. A node's incarnation is the count of its starts. Pass the
// node's current incarnation for a drain that ends when the node restarts. Pass 0 for a drain that lasts until
// 'estorajed undrain'.
func (n *Node) drainNode(ctx context.Context, node string, incarnation uint64) (string, error) {
	err := n.updateIntent(ctx, "drain "+node, func(intent *cluster.Intent, members []cluster.Member) error {
		return requestDrain(intent, members, node, incarnation, n.view.Load().Settings.Replicas)
	})
	if err != nil {
		return "", err
	}
	return node + " will hand over its partitions to the other nodes" + n.progressHint(), nil
}

func requestDrain(intent *cluster.Intent, members []cluster.Member, node string, incarnation uint64, replicas int) error {
	before := intent.RingMembers(members)
	nodeIntent, m, err := nodeIntentFor(intent, members, node)
	if err != nil {
		return err
	}
	if nodeIntent.Remove && incarnation == 0 {
		return fmt.Errorf("%s is being removed, so it is already being drained; 'estorajed undrain %s' cancels the removal; nothing was changed", node, node)
	}
	if !intent.IsDraining(m) || incarnation == 0 { // a temporary drain must not replace a permanent one
		nodeIntent.Drain, nodeIntent.Start, nodeIntent.Full = true, incarnation, false
	}
	intent.Nodes[node] = nodeIntent
	return cmp.Or(checkMoveSupport(members), checkEnoughHolders(before, intent.RingMembers(members), replicas))
}

// checkMoveSupport returns an error if a member runs the first release, which cannot move partitions.
func checkMoveSupport(members []cluster.Member) error {
	old := slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Level >= release.Moves })
	if len(old) == 0 {
		return nil
	}
	return fmt.Errorf("the release running on %s cannot move partitions: upgrade all nodes first; nothing was changed", memberNames(old))
}

// checkEnoughHolders returns an error if a change leaves too few nodes to keep the current number of copies of each
// key.
func checkEnoughHolders(before, after []ring.Member, replicas int) error {
	if remaining := ring.CountHolders(after); remaining < min(replicas, ring.CountHolders(before)) {
		return fmt.Errorf("each key has %d copies on different nodes, and only %d nodes would be left to hold those copies; nothing was changed", min(replicas, ring.CountHolders(before)), remaining)
	}
	return nil
}

func (c commands) Remove(ctx context.Context, node string) (string, error) {
	if view := c.view.Load(); view != nil && slices.Contains(view.Unreplaced(), node) {
		return "the cluster goes on with the nodes that it has; the copies of forgotten nodes no longer count as missing", c.cluster.AcceptSize(ctx)
	}
	copies := 0
	err := c.updateIntent(ctx, "remove "+node, func(intent *cluster.Intent, members []cluster.Member) (err error) {
		lost := func(m cluster.Member) bool { return c.isLost(m.Node) }
		copies, err = requestRemoval(intent, members, node, c.view.Load().Settings.Replicas, lost)
		return err
	})
	if err != nil {
		return "", err
	}
	msg := node + " will hand over its partitions to the other nodes, and then leave the cluster and stop"
	if copies > 0 {
		msg += fmt.Sprintf("; each key then has %d copies", copies)
	}
	msg = health.Join(msg+c.progressHint(), c.backupWarning(node))
	if down, _ := c.othersDown(c.view.Load(), nil); slices.Contains(down, node) {
		msg += c.diskWarning(node)
	}
	return msg, nil
}

// diskWarning is appended to the answer when dead nodes leave a cluster that has TLS. They cannot erase their keys.
func (n *Node) diskWarning(nodes string) string {
	if n.config.Network == nil {
		return ""
	}
	return "; warning: the keys on the disk of " + nodes + " still open this cluster: wipe that disk, or change the CA as the manual's setup/tls.md describes"
}

// requestRemoval adds the node's removal to intent. If the removal lowers the number of copies per key, it returns the
// new number. Otherwise it returns 0.
func requestRemoval(intent *cluster.Intent, members []cluster.Member, node string, replicas int, lost func(cluster.Member) bool) (copies int, err error) {
	before := ring.CountHolders(intent.RingMembers(members))
	nodeIntent, _, err := nodeIntentFor(intent, members, node)
	if err != nil {
		return 0, err
	}
	nodeIntent.Remove = true
	intent.Nodes[node] = nodeIntent
	after := ring.CountHolders(intent.RingMembers(members))
	if after == 0 {
		return 0, errors.New("no other node is left to hold the keys; nothing was changed")
	}
	if after < min(replicas, before) {
		copies = after
	}
	others := slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Name == node && lost(m) })
	// If the node to remove is dead, it need not support moves: a dead node cannot be upgraded.
	return copies, checkMoveSupport(others)
}

func (c commands) Undrain(ctx context.Context, node string) (string, error) {
	err := c.updateIntent(ctx, "undrain "+node, func(intent *cluster.Intent, members []cluster.Member) error {
		return requestUndrain(intent, members, node)
	})
	return node + " gets its share of the partitions back" + c.progressHint(), err
}

func requestUndrain(intent *cluster.Intent, members []cluster.Member, node string) error {
	nodeIntent, m, err := nodeIntentFor(intent, members, node)
	if err != nil {
		return err
	}
	if !intent.IsDraining(m) {
		return fmt.Errorf("%s is not drained; nothing was changed", node)
	}
	nodeIntent.Drain, nodeIntent.Start, nodeIntent.Remove, nodeIntent.Full = false, 0, false, false
	intent.Nodes[node] = nodeIntent
	return nil
}

func (c commands) SetWeight(ctx context.Context, node string, weight float64) (string, error) {
	var effective float64
	err := c.updateIntent(ctx, "weight "+node, func(intent *cluster.Intent, members []cluster.Member) (err error) {
		effective, err = requestWeight(intent, members, node, weight)
		return err
	})
	msg := fmt.Sprintf("%s has the weight %s until it is restarted with a changed -weight", node, strconv.FormatFloat(effective, 'f', -1, 64))
	if weight == 0 {
		msg = fmt.Sprintf("%s uses its configured weight of %s again", node, strconv.FormatFloat(effective, 'f', -1, 64))
	}
	return msg + c.progressHint(), err
}

// requestWeight sets the node's weight in intent, and returns the effective weight.
func requestWeight(intent *cluster.Intent, members []cluster.Member, node string, weight float64) (float64, error) {
	nodeIntent, m, err := nodeIntentFor(intent, members, node)
	if err != nil {
		return 0, err
	}
	if !(weight >= 0 && weight <= ring.ConfiguredWeightMax) { // negated so that NaN is refused, too
		return 0, fmt.Errorf("the weight must be more than 0 and at most %.0f, or 0 to restore the node's configured weight; nothing was changed", ring.ConfiguredWeightMax)
	}
	if nodeIntent.Weight, nodeIntent.FlagWeight = weight, m.Weight; weight == 0 {
		nodeIntent.FlagWeight = 0
	}
	intent.Nodes[node] = nodeIntent
	return intent.Weight(m), checkMoveSupport(members)
}

func (c commands) Pause(ctx context.Context) (string, error) {
	return "no new moves will begin until you run 'estorajed resume'; moves in progress will be completed", c.setHold(ctx, "pause", cluster.Paused)
}

func (c commands) Cancel(ctx context.Context) (string, error) {
	return "no new moves will begin until you run 'estorajed resume'; moves in progress will be rolled back", c.setHold(ctx, "cancel", cluster.Canceled)
}

func (c commands) Resume(ctx context.Context) (string, error) {
	return "partitions move again; 'estorajed status' shows the progress", c.setHold(ctx, "resume", "")
}

func (c commands) setHold(ctx context.Context, command string, hold cluster.Hold) error {
	return c.updateIntent(ctx, command, func(intent *cluster.Intent, _ []cluster.Member) error {
		intent.Hold = hold
		return nil
	})
}

// nodeIntentFor returns the current intent for the named node, and the node's entry in members.
func nodeIntentFor(intent *cluster.Intent, members []cluster.Member, node string) (cluster.NodeIntent, cluster.Member, error) {
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Name == node })
	if i < 0 {
		sorted := slices.SortedFunc(slices.Values(members), func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })
		err := fmt.Errorf("there is no node %.64q; the nodes are %s; nothing was changed", node, memberNames(sorted))
		return cluster.NodeIntent{}, cluster.Member{}, err
	}
	return intent.Nodes[node], members[i], nil
}

// updateIntent updates the intent in etcd, and logs the command.
func (n *Node) updateIntent(ctx context.Context, command string, change func(*cluster.Intent, []cluster.Member) error) error {
	if n.parts.Load() == nil {
		return errors.New("the node does not know its cluster yet; nothing was changed")
	}
	err := n.cluster.UpdateIntent(ctx, change)
	if err == nil {
		n.logger.Info("requested a change of the cluster", "change", strings.ToValidUTF8(command, "?"))
	}
	return err
}
