package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

// This file has what get, put, cp, rm and stat share.

const (
	keyPatience = 20 * time.Second // how long a write with an unknown outcome is asked again
	readSilence = 20 * time.Second // a node reads the whole value for its checksum before it answers
)

// keys returns the keys that the words name. It refuses reserved names: their paths are endpoints, and one removes nodes.
func (in *invocation) keys(words ...string) (keys []string, err error) {
	for _, k := range words {
		if in.args.On("escaped") {
			if k, err = url.PathUnescape(k); err != nil {
				return nil, usagef("-escaped: %w; write %%25 for a percent sign", err)
			}
		}
		if err := checkKey(k); err != nil {
			return nil, err
		}
		keys = append(keys, k)
	}
	return keys, nil
}

func checkKey(k string) error {
	if _, err := key.FromPath(client.KeyPath(k)); err != nil {
		return usagef("%.80s: %w", showKey(k), err)
	}
	return nil
}

// condition reads -if-match and -if-absent. An ETag may lack its quotes, which a shell takes away.
func (in *invocation) condition() (client.Condition, error) {
	tag := strings.Trim(config.TrimValue(in.args.Last("if-match")), `"`)
	switch given := in.args.Own["if-match"] != nil; {
	case given && in.args.On("if-absent"):
		return client.Condition{}, usagef("-if-match needs a key that exists, so leave out -if-absent")
	case in.args.On("if-absent"):
		return client.IfAbsent, nil
	case !given || tag == "*":
		return client.Condition{IfMatch: tag}, nil
	case tag == "" || strings.Trim(tag, "0123456789abcdef-") != "": // most likely a script's variable is not set
		return client.Condition{}, usagef("-if-match %s is not an ETag: give the one that 'estorajed stat' prints, such as 1a2b-1", config.Quote(tag))
	}
	return client.Condition{IfMatch: `"` + tag + `"`}, nil
}

// writeOptions reads the flags of a write.
func (in *invocation) writeOptions() (w client.Write, err error) {
	w.TTL, w.Type = config.TrimValue(in.args.Last("ttl")), config.TrimValue(in.args.Last("type"))
	if _, err := rules.ParseTTL(w.TTL); err != nil && in.args.Own["ttl"] != nil {
		return w, usagef("-ttl %s: %w", config.Quote(w.TTL), err)
	}
	if in.args.Own["type"] != nil && (!strings.Contains(w.Type, "/") || printable(w.Type) != w.Type) {
		return w, usagef("-type %s is not a media type: write it like text/plain", config.Quote(w.Type))
	}
	if w.Condition, err = in.condition(); err != nil {
		return w, err
	}
	if rules.LacksUnit(w.TTL) {
		in.note(fmt.Sprintf("-ttl %s has no unit, so it means seconds: %[1]ss", w.TTL))
	}
	return w, nil
}

// runKeyJob connects to the cluster, and does the work while the meter shows its progress.
func runKeyJob(ctx context.Context, in *invocation, silence time.Duration, work func(*job) error) error {
	j, err := newJob(in)
	if err != nil {
		return err
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	j.Pool, err = t.poolWith(ctx, keyPatience, silence)
	defer j.Pool.Close()
	if errors.Is(err, context.DeadlineExceeded) { // a write to a node that hangs would have an unknown outcome
		return fmt.Errorf("%w; nothing was done", err)
	}
	j.meter.oneValue = true
	defer j.meter.show()()
	return work(j)
}

// tell sums up a transfer on a terminal. Scripts get only the exit code.
func (j *job) tell(verb, k string) {
	if j.meter.terminal {
		j.meter.println(j.meter.out, fmt.Sprintf("%s %s (%s)", verb, showKey(k), rules.FormatBytes(j.Progress.Total.Load())))
	}
}

// failed reports the error of a request on the key k, and returns its exit code. refusal words a condition that does
// not hold.
func (j *job) failed(k string, err error, refusal string) error {
	if err == nil {
		return nil
	}
	code, text := exitFailure, withAdvice(err).Error()
	unknown, isUnknown := errors.AsType[*client.UnknownError](err)
	switch {
	case isUnknown && unknown.Refused:
		code, text = exitUnknown, "the answer to the write was lost, and the key has changed since, by this write or by another: look at the key"
	case isUnknown:
		code, text = exitUnknown, unknown.Error()
	case isAbsent(err):
		code, text = exitAbsent, strings.TrimSuffix("there is no such key; "+doubtKey(k), "; ")
	case client.StatusOf(err) == http.StatusPreconditionFailed:
		code, text = exitRefused, cmp.Or(refusal, "the key does not have the version of -if-match")+"; nothing was changed"
	case errors.Is(err, context.Canceled):
		text = "interrupted; nothing was changed"
	}
	j.meter.println(j.meter.out, "estorajed: "+showKey(k)+": "+printable(text))
	return exitCode(code)
}

func isAbsent(err error) bool { return client.CodeOf(err) == errcode.NotFound }
