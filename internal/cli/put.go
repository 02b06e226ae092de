package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/estorajed/estorajed/internal/api/errcode"
	"github.com/estorajed/estorajed/internal/client"
)

// put stores a file, or standard input, as a key's value.
func put(ctx context.Context, in *invocation) error {
	keys, keyErr := in.keys(in.words[0])
	path, _, pathErr := in.fileArgument()
	if err := cmp.Or(keyErr, pathErr); err != nil {
		return err
	}
	source, k := in.stdin, keys[0]
	w, err := in.writeOptions(k)
	if err != nil {
		return err
	}
	if path != "" {
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w; write the key and then the file, or give a text as input: echo hello | estorajed put KEY", err)
		} else if err != nil {
			return err
		}
		defer f.Close()
		source = f
	}
	return runKeyJob(ctx, in, jobSilence, func(j *job) error {
		if isTerminal(source) {
			in.note("type the value, and end it with Ctrl-D")
		}
		result, err := j.Put(ctx, k, w, source)
		switch {
		case err != nil && w.Condition == client.IfAbsent:
			return j.failed(k, err, "the key exists")
		case err != nil:
			return j.failed(k, err, "")
		}
		if j.tell("stored", k); in.args.On("json") {
			return writeJSON(in.stdout, map[string]string{"etag": result.ETag})
		}
		return nil
	})
}

// cp copies one key to another.
func cp(ctx context.Context, in *invocation) error {
	keys, err := in.keys(in.words...)
	if err != nil {
		return err
	}
	from, to := keys[0], keys[1]
	w, err := in.writeOptions(to)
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
		failed, err := j.Copy(ctx, from, to, w)
		if err == nil {
			j.tell("stored", to)
		} else if _, statErr := os.Stat(from); statErr == nil && client.CodeOf(err) == errcode.NotFound {
			defer in.note("cp copies keys; to store a file, write: estorajed put KEY FILE")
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
		for i, k := range keys {
			err := j.Remove(ctx, k, cond)
			absent := client.CodeOf(err) == errcode.NotFound
			if err == nil || absent && in.args.On("f") {
				continue
			}
			if result = j.failed(k, err, ""); !absent {
				if left := len(keys) - i - 1; left > 0 {
					in.note("stopped here, and did not try " + countOf(int64(left), "more key"))
				}
				break
			}
		}
		return result
	})
}
