package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	lockPoll      = 5 * time.Second // of a long poll; a node that hangs delays a waiter by little more
	lockPause     = time.Second     // after a long poll that has failed
	maxHolderSize = 512             // bytes that are read of a lock's value
)

// ErrLockLost means that the lock's key is gone, or has another holder's value.
var ErrLockLost = errors.New("it has expired, was deleted, or has another holder")

// A Lock is a key with a lease. It is created with If-None-Match, renewed and deleted with If-Match. Its value differs
// for each attempt to create it. So after a lost answer, a read tells whose lock it is.
type Lock struct {
	Pool   *Pool
	Key    string
	TTL    time.Duration
	Holder string // begins the value, for people who look at the key

	// Expires is the earliest moment at which the lease can run out. It is counted from before the request.
	Expires time.Time
	// Token is larger than that of each earlier holder, also when compared as text.
	Token string

	id      string // begins the value of each attempt
	version lockVersion
}

// A lockVersion is what a request has found or made.
type lockVersion struct {
	value, etag string
	sent        time.Time // of the write that began this lease; zero if it was only read
}

// TryLock takes the lock, or else returns the holder's value. It goes on until ctx ends; if impatient, a server that
// has never answered gets only a few attempts.
func (l *Lock) TryLock(ctx context.Context, impatient bool) (taken bool, holder string, err error) {
	if l.id == "" {
		l.id = l.Holder + " " + rand.Text()
	}
	failures := 0
	v, err := race(ctx, l.Pool, l.pace(func(err error) bool {
		if lost, ok := errors.AsType[*ConnectionError](err); ok && lost.NotSent() {
			failures++
		}
		return !isTemporary(err) || impatient && failures >= firstAttempts && l.Pool.cluster == "" && !l.Pool.worked.Load()
	}), l.take)
	if err != nil || v.sent.IsZero() {
		return false, v.value, err
	}
	var clock, node uint64
	if _, err := fmt.Sscanf(v.etag, `"%x-%x"`, &clock, &node); err != nil {
		return false, "", fmt.Errorf("the lock's ETag %q is not one of estorajed", v.etag)
	}
	l.version, l.Expires, l.Token = v, v.sent.Add(l.TTL), fmt.Sprintf("%016x%08x", clock, node)
	return true, "", nil
}

// take is one attempt of TryLock.
func (l *Lock) take(ctx context.Context, c Client) (lockVersion, error) {
	for {
		v, err := l.write(ctx, c, http.MethodPut, lockVersion{value: l.id + "-" + rand.Text()[:8]})
		if StatusOf(err) != http.StatusPreconditionFailed {
			return v, err
		}
		if v, err = l.read(ctx, c); err == nil && strings.HasPrefix(v.value, l.id) {
			v, err = l.change(ctx, c, http.MethodPatch, v) // an earlier attempt has landed, at an unknown time
		}
		if err != ErrLockLost {
			return v, err
		}
	}
}

// AwaitRelease returns when the lock may be free, or after a few seconds.
func (l *Lock) AwaitRelease(ctx context.Context) {
	pause := time.After(lockPause)
	c := l.Pool.clients[l.Pool.currentNode()]
	c.Timeout = lockPoll + time.Second
	if _, err := c.Head(ctx, l.Key, Read{Condition: IfAbsent, Wait: lockPoll}); StatusOf(err) == http.StatusNotFound {
		return
	}
	select {
	case <-pause:
	case <-ctx.Done():
	}
}

// Renew starts the lease anew. It goes on until ctx ends or the lock is lost. Even a refusal may be that of one node.
func (l *Lock) Renew(ctx context.Context) error {
	v, err := l.changeAnywhere(ctx, http.MethodPatch)
	if err == nil {
		l.version, l.Expires = v, v.sent.Add(l.TTL)
	}
	return err
}

// Unlock deletes the key, unless it has another holder.
func (l *Lock) Unlock(ctx context.Context) error {
	if _, err := l.changeAnywhere(ctx, http.MethodDelete); err != ErrLockLost {
		return err
	}
	return nil
}

func (l *Lock) changeAnywhere(ctx context.Context, method string) (lockVersion, error) {
	held := l.version // attempts may outlive the race
	return race(ctx, l.Pool, l.pace(func(err error) bool { return err == ErrLockLost }),
		func(ctx context.Context, c Client) (lockVersion, error) { return l.change(ctx, c, method, held) })
}

// pace leaves time for several attempts within a lease. An answer that comes after half of it is of little use.
func (l *Lock) pace(final func(error) bool) pace {
	return pace{every: min(l.TTL/10, time.Second), limit: min(l.TTL/2, 15*time.Second), final: final}
}

// change renews or deletes the key while it has v's value. A renewal whose answer was lost has changed the ETag.
func (l *Lock) change(ctx context.Context, c Client, method string, v lockVersion) (lockVersion, error) {
	for {
		next, err := l.write(ctx, c, method, v)
		if status := StatusOf(err); status != http.StatusPreconditionFailed && status != http.StatusNotFound {
			return next, err
		}
		if next, err = l.read(ctx, c); err != nil {
			return next, err
		}
		if next.value != v.value {
			return next, ErrLockLost
		}
		v = next
	}
}

// write creates the key with v's value, or renews or deletes the version v.
func (l *Lock) write(ctx context.Context, c Client, method string, v lockVersion) (lockVersion, error) {
	var result Result
	var err error
	switch v.sent = time.Now(); method {
	case http.MethodDelete:
		return v, c.Delete(ctx, l.Key, Condition{IfMatch: v.etag})
	case http.MethodPut:
		result, err = c.Put(ctx, l.Key, Write{Condition: IfAbsent, Body: strings.NewReader(v.value), TTL: l.TTL.String()})
	default:
		result, err = c.Renew(ctx, l.Key, l.TTL, Condition{IfMatch: v.etag})
	}
	if err != nil {
		return v, err
	}
	if v.etag = result.ETag; result.TTL == 0 {
		return v, fmt.Errorf("the server on %s has stored the key without a lease: upgrade it, and delete the key", c.address)
	}
	return v, nil
}

// read returns ErrLockLost if the key has no value.
func (l *Lock) read(ctx context.Context, c Client) (lockVersion, error) {
	info, body, err := c.Get(ctx, l.Key, Read{})
	if StatusOf(err) == http.StatusNotFound {
		err = ErrLockLost
	}
	if err != nil {
		return lockVersion{}, err
	}
	defer body.Close()
	value, err := io.ReadAll(io.LimitReader(body, maxHolderSize))
	return lockVersion{value: string(value), etag: info.ETag}, err
}
