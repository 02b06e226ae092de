package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/node/config"
)

// putInto stores files under their names, one after the other. It goes on after a condition that does not hold, and
// stops at any other trouble.
func putInto(ctx context.Context, in *invocation) error {
	w, err := in.writeOptions()
	if err != nil {
		return err
	}
	if len(in.words) > 1 && w.IfMatch != "" && w.IfMatch != "*" {
		return usagef("-if-match names the version of one key, so give only one file")
	}
	folder, err := in.intoFolder()
	if err != nil {
		return err
	}
	keys, err := in.keysOfFiles(folder)
	if err != nil {
		return err
	}
	return runKeyJob(ctx, in, jobSilence, func(j *job) (result error) {
		stored := int64(0)
		for i, k := range keys {
			written, err := j.putFile(ctx, k, w, in.words[i])
			if err == nil {
				stored++
				if j.tell("stored", k); in.args.On("json") {
					err = writeJSON(in.stdout, map[string]string{"key": k, "etag": written.ETag})
				}
			}
			if err == nil {
				continue
			}
			if result = j.failed(k, err, refusalOf(w)); result != exitCode(exitRefused) {
				j.Note("stopped here: stored " + countOf(stored, "file") + ", and did not try " + countOf(int64(len(keys)-i-1), "more file"))
				break
			}
		}
		return result
	})
}

// intoFolder returns the prefix that -into names. No script relies on a doubtful one, so that is refused.
func (in *invocation) intoFolder() (string, error) {
	switch typed := in.args.Last("into"); {
	case typed == "" || len(in.args.Own["into"]) > 1:
		return "", usagef("-into needs one folder, such as backups/, or . for no folder")
	case typed == "." || typed == "./" || typed == "/":
		return "", nil
	case isLocalFile(typed):
		return "", usagef("-into %s names a local file: write the folder first, and end it with a slash", config.Quote(typed))
	case plainKey(typed) != typed || strings.Contains(typed, "*"):
		return "", usagef("-into takes a folder of keys, and no URL, path or pattern; %s%s", youMeant, guess{invocation: in}.upload(in.words, asFolder(typed)))
	default:
		keys, err := in.keys(asFolder(typed))
		return strings.Join(keys, ""), err
	}
}

// keysOfFiles checks all files before the first is stored.
func (in *invocation) keysOfFiles(folder string) (keys []string, err error) {
	g, files := guess{invocation: in}, map[string]string{} // by key
	for _, file := range in.words {
		k := folder + filepath.Base(file)
		switch info, err := os.Stat(file); {
		case file == "-" || isDescriptor(file):
			return nil, usagef("a stream has no name; nothing was stored; %s%s", youMeant, g.upload([]string{"-"}, folder))
		case err != nil && localFiles(file) != nil:
			return nil, fmt.Errorf("%w; nothing was stored; %s%s", err, youMeant, g.upload(in.words, folder))
		case err == nil && !info.Mode().IsRegular():
			return nil, usagef("%s is not a regular file; nothing was stored; %s%s", config.Quote(file), youMeant, g.upload([]string{file}, strings.TrimRight(k, ".")))
		case files[k] != "":
			return nil, usagef("%s and %s would both become %s; nothing was stored", config.Quote(files[k]), config.Quote(file), showKey(k))
		}
		f, err := os.Open(file)
		if err != nil {
			return nil, fmt.Errorf("%w; nothing was stored", err)
		}
		f.Close()
		if err := checkKey(k); err != nil {
			return nil, err
		}
		keys, files[k] = append(keys, k), file
	}
	return keys, nil
}

func (j *job) putFile(ctx context.Context, k string, w client.Write, path string) (client.Result, error) {
	f, err := os.Open(path)
	if err != nil {
		return client.Result{}, err
	}
	defer f.Close()
	return j.Put(ctx, k, w, f)
}
