package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

// get writes a key's value to a file, or to standard output.
func get(ctx context.Context, in *invocation) error {
	keys, keyErr := in.keys(in.words[0])
	cond, condErr := in.condition()
	path, info, pathErr := in.fileArgument()
	if err := cmp.Or(keyErr, condErr, pathErr); err != nil {
		return err
	}
	out, k := in.stdout, keys[0]
	switch {
	case path == "" || path == "/dev/stdout":
		path = ""
	case isDescriptor(path) || info != nil && !info.Mode().IsRegular(): // a device or a pipe must not be replaced
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		out, path = f, ""
	}
	return runKeyJob(ctx, in, readSilence, func(j *job) (err error) {
		g, done := guess{invocation: in}, ""
		if path == "" {
			err = j.Get(ctx, k, cond, func(_ client.Info, value *io.SectionReader) error {
				j.meter.mute(true)
				return printValue(out, value, len(in.words) > 1)
			})
		} else if err = j.GetFile(ctx, k, cond, path); err == nil {
			j.tell("wrote", path)
			if done = "it has created the file " + showKey(path); info != nil {
				done = "it has replaced the file " + showKey(path) + describeOld(info.Size(), info.ModTime())
			}
		}
		if err == nil {
			j.warn(j.doubtGet(ctx, g, k, path, info), done)
		} else if isAbsent(err) || errors.Is(err, os.ErrNotExist) {
			defer j.warn(j.doubtAbsent(ctx, g, k, path), "")
		}
		return j.failed(k, err, "")
	})
}

// isDescriptor reports whether a path leads to an open file, as /dev/stderr does. That may be a log with earlier lines.
func isDescriptor(path string) bool {
	for range 8 { // links may form a loop
		path, _ = filepath.Abs(path)
		if inProc, _ := filepath.Match("/proc/*/fd/*", path); inProc || strings.HasPrefix(path, "/dev/fd/") {
			return true
		}
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = target
	}
	return false
}

// fileArgument returns the argument FILE, or "" for a standard stream. info is nil unless the file exists.
func (in *invocation) fileArgument() (path string, info os.FileInfo, err error) {
	if len(in.words) < 2 || in.words[1] == "-" {
		return "", nil, nil
	}
	path = in.words[1]
	switch info, _ = os.Stat(path); {
	case path == "": // most likely a script's variable is not set
		return "", nil, usagef("the file's name is empty")
	case strings.HasSuffix(path, "/") || info != nil && info.IsDir():
		return "", nil, usageError{in.withRightLine(fmt.Errorf("%s is a folder, but FILE must be a file", config.Quote(path)))}
	}
	return path, info, nil
}

// printValue writes a value to a stream. Like curl, it spares a terminal binary data, unless it is forced.
func printValue(out io.Writer, value *io.SectionReader, forced bool) error {
	terminal, head := isTerminal(out), make([]byte, 4<<10)
	if n, _ := value.ReadAt(head, 0); terminal && !forced && bytes.Contains(head[:n], []byte{0}) {
		return errors.New("the value is binary, and could garble the terminal: name a file, or write - for the terminal")
	}
	if _, err := io.Copy(out, value); errors.Is(err, syscall.EPIPE) { // a reader such as head has seen enough
		return nil
	} else if err != nil {
		return err
	}
	if n, _ := value.ReadAt(head[:1], value.Size()-1); terminal && n == 1 && head[0] != '\n' {
		fmt.Fprintln(out) // the prompt belongs on a line of its own
	}
	return syncIfFile(out)
}

// stat describes a key's value.
func stat(ctx context.Context, in *invocation) error {
	keys, err := in.keys(in.words[0])
	if err != nil {
		return err
	}
	return runKeyJob(ctx, in, readSilence, func(j *job) error {
		info, err := j.Stat(ctx, keys[0])
		if err != nil {
			return j.failed(keys[0], err, "")
		}
		written, sum := info.Written.UTC().Format(time.RFC3339), hex.EncodeToString(info.SHA256)
		if in.args.On("json") {
			return writeJSON(in.stdout, struct {
				Key      string `json:"key"`
				Size     int64  `json:"size"`
				Type     string `json:"content_type"`
				Encoding string `json:"content_encoding,omitempty"`
				ETag     string `json:"etag"`
				Written  string `json:"written"`
				TTL      int64  `json:"ttl_seconds,omitempty"`
				SHA256   string `json:"sha256"`
			}{keys[0], info.Size, info.Type, info.Encoding, info.ETag, written, int64(info.TTL.Seconds()), sum})
		}
		expires := "never"
		if info.TTL > 0 {
			expires = time.Now().Add(info.TTL).UTC().Format(time.RFC3339) + ", in " + info.TTL.String()
		}
		if info.Encoding != "" {
			info.Type += ", encoded with " + info.Encoding
		}
		_, err = fmt.Fprintf(in.stdout, "key      %s\nsize     %d (%s)\ntype     %s\netag     %s\nwritten  %s\nexpires  %s\nsha256   %s\n",
			showKey(keys[0]), info.Size, rules.FormatBytes(info.Size), printable(info.Type), printable(strings.Trim(info.ETag, `"`)), written, expires, sum)
		return err
	})
}
