package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
)

// put stores a file, or standard input, as a key's value.
func put(ctx context.Context, in *invocation) error {
	if in.args.Own["into"] != nil {
		return putInto(ctx, in)
	}
	keys, keyErr := in.keys(in.words[0])
	path, _, pathErr := in.fileArgument()
	if err := cmp.Or(keyErr, pathErr); err != nil {
		return err
	}
	source, k := in.stdin, keys[0]
	w, err := in.writeOptions()
	if err != nil {
		return err
	}
	if path != "" {
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			return in.withRightLine(fmt.Errorf("%w; write the key and then the file, or give a text as input: echo hello | estorajed put KEY", err))
		} else if err != nil {
			return err
		}
		defer f.Close()
		source = f
	}
	return runKeyJob(ctx, in, jobSilence, func(j *job) error {
		g, stray := guess{invocation: in}, isStray(source)
		if isTerminal(source) {
			if isLocalFile(k) {
				in.note("to store the file " + showKey(k) + ", press Ctrl-C, and write: " + g.upload(keys, keyForFile(k)))
			}
			in.note("type the value, and end it with Ctrl-D")
		}
		warn := j.watchWrite(ctx, k, func(size int64) doubt {
			if len(in.words) == 1 {
				return j.doubtInput(ctx, g, k, size, stray)
			}
			return j.doubtPut(ctx, g, k, in.words[1])
		})
		result, err := j.Put(ctx, k, w, source)
		defer warn(result, err)
		if err != nil {
			return j.failed(k, err, refusalOf(w))
		}
		if j.tell("stored", k); in.args.On("json") {
			return writeJSON(in.stdout, map[string]string{"etag": result.ETag})
		}
		return nil
	})
}

func refusalOf(w client.Write) string {
	if w.Condition == client.IfAbsent {
		return "the key exists"
	}
	return ""
}

// cp copies one key to another.
func cp(ctx context.Context, in *invocation) error {
	keys, err := in.keys(in.words...)
	if err != nil {
		return err
	}
	from, to := keys[0], keys[1]
	w, err := in.writeOptions()
	if err != nil {
		return err
	}
	if from == to {
		return usagef("FROM and TO are the same key")
	}
	refusal := ""
	if w.IfMatch == "" && !in.args.On("overwrite") {
		w.Condition, refusal = client.IfAbsent, "the key exists, and only -overwrite replaces it"
	}
	return runKeyJob(ctx, in, jobSilence, func(j *job) error {
		g := guess{invocation: in}
		warn := j.watchWrite(ctx, to, func(size int64) doubt { return j.doubtCopy(ctx, g, from, to, size) })
		result, failed, err := j.Copy(ctx, from, to, w)
		defer warn(result, err)
		if err == nil {
			j.tell("stored", to)
		} else if isAbsent(err) {
			defer j.warn(j.doubtAbsent(ctx, g, from, to), "")
		}
		return j.failed(failed, err, refusal)
	})
}

// rm deletes keys, one after the other. It goes on after a key that is absent, and stops at any other trouble.
func rm(ctx context.Context, in *invocation) error {
	keys, keyErr := in.keys(in.words...)
	cond, condErr := in.condition()
	if err := cmp.Or(keyErr, condErr); err != nil {
		return err
	}
	if cond.IfMatch != "" && len(keys) > 1 {
		return usagef("-if-match names the version of one key, so give only one")
	}
	return runKeyJob(ctx, in, jobSilence, func(j *job) (result error) {
		var deleted []string
		g := guess{invocation: in}
		for i, k := range keys {
			err := j.Remove(ctx, k, cond)
			if err == nil {
				deleted = append(deleted, showKey(k))
			} else if !isAbsent(err) || !in.args.On("f") {
				result = j.failed(k, err, "")
			}
			if err != nil && !isAbsent(err) {
				if left := len(keys) - i - 1; left > 0 {
					in.note("stopped here, and did not try " + countOf(int64(left), "more key"))
				}
				break
			}
			j.warnOfRemoval(ctx, g, k, err == nil)
		}
		if looksExpanded(keys) {
			folder, _ := filepath.Split(keys[0])
			j.warn(doubt{"these are the names of local files: the shell matches a pattern with files, and not with keys", g.list(folder)},
				"of the keys, it has deleted "+cmp.Or(strings.Join(deleted, ", "), "none"))
		}
		return result
	})
}
