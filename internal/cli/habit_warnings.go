package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// This file warns of lines that are valid, but most likely not what was meant. Scripts rely on them, so they still run.

const (
	lookTimeout  = 2 * time.Second // for a request that only serves a warning
	lookWordsMax = 8               // a longer rm comes from a program, and a list for each key would slow it down
)

const emptyInput = "no FILE is named, and standard input is empty"

// A doubt says why a line may be a mistake, and has the right line. The zero value is no doubt.
type doubt struct{ why, line string }

func takenAsItIs(k, why, line string) doubt {
	return doubt{showKey(k) + " is taken as it is: " + why, line}
}

// warn prints a doubt. done says what the command has changed, if anything.
func (j *job) warn(d doubt, done string) {
	if d.why != "" {
		j.Problem("", strings.TrimSuffix(d.why+"; "+done, "; "))
	}
	if d.line != "" {
		j.Note(youMeant + d.line)
	}
}

// watchWrite calls judge before a value is sent to k. The function that it returns warns once the write has ended.
func (j *job) watchWrite(ctx context.Context, k string, judge func(size int64) doubt) func(client.Result, error) {
	var d doubt
	replaced := "it has replaced any earlier value of the key " + showKey(k) // the token may not read
	j.Sending = func(size int64) {
		if d = judge(size); d.why == "" {
			return
		}
		if old, err := j.look(ctx, k); err == nil {
			replaced = "it has replaced the value of the key " + showKey(k) + describeOld(old.Size, old.Written)
		}
	}
	return func(result client.Result, err error) {
		switch size := rules.FormatBytes(j.Progress.Total.Load()); {
		case d.why == emptyInput && (err != nil || result.Created): // an empty marker replaces nothing
		case err != nil:
			j.warn(d, "")
		case result.Created:
			j.warn(d, "it has created the key "+showKey(k)+" with "+size)
		default:
			j.warn(d, replaced+" with "+size)
		}
	}
}

func describeOld(size int64, written time.Time) string {
	return fmt.Sprintf(" (%s, written %s)", rules.FormatBytes(size), written.UTC().Format(time.RFC3339))
}

// doubtPut judges put KEY [FILE]. file is "-" for standard input.
func (j *job) doubtPut(ctx context.Context, g guess, k, file string) doubt {
	if areTwoFiles(k, file) {
		return takenAsItIs(k, "it is the key for the file "+showKey(file)+", and the file "+showKey(k)+" is not read", g.rightLine(k, file))
	}
	if why, meant := j.doubtTarget(ctx, k, file); why != "" {
		return takenAsItIs(k, why, g.upload([]string{file}, meant))
	}
	return doubt{}
}

// doubtInput judges a put without FILE, whose input has this size. stray says that the input is not meant for put.
func (j *job) doubtInput(ctx context.Context, g guess, k string, size int64, stray bool) doubt {
	if (size == 0 || stray) && localFiles(k) != nil || isFileOfOtherSize(k, size) {
		return takenAsItIs(k, "the value comes from standard input, and no file is read", g.upload([]string{k}, keyForFile(k)))
	}
	if size == 0 && doubtKey(k) == "" {
		if old, err := j.look(ctx, k); old.Size > 0 || err != nil && !isAbsent(err) {
			return doubt{emptyInput, g.line("put", k, "FILE")}
		}
	}
	return j.doubtPut(ctx, g, k, "-")
}

// keyForFile returns the word itself if that makes a good key. Otherwise the file's name will do.
func keyForFile(word string) string {
	if localPart.MatchString(word) {
		return ""
	}
	return word
}

// isStray reports whether input is a terminal, or a file that a loop of the shell has begun to read.
func isStray(input io.Reader) bool {
	if f, ok := input.(*os.File); ok {
		offset, _ := f.Seek(0, io.SeekCurrent)
		return offset > 0 || isTerminal(f)
	}
	return false
}

func (j *job) doubtCopy(ctx context.Context, g guess, from, to string, size int64) doubt {
	switch why, meant := j.doubtTarget(ctx, to, from); {
	case why != "" && isLocalFile(from) && !localPart.MatchString(to) && to != "-":
		return takenAsItIs(to, why+"; the source is the key "+showKey(from)+", and to store that file, write "+g.upload([]string{from}, meant), g.copy([]string{from}, meant))
	case why != "":
		return takenAsItIs(to, why, g.copy([]string{from}, meant))
	case namesMany(from):
		return takenAsItIs(from, doubtKey(from), g.copy([]string{from}, to))
	case localPart.MatchString(from) && isLocalFile(from):
		return takenAsItIs(from, notAPath, g.upload([]string{from}, to))
	case isLocalFolder(to):
		return takenAsItIs(to, notAFolder, g.download([]string{from}, to))
	case looksExpanded([]string{from, to}):
		return doubt{"cp copies keys, and not the local files of these names", g.upload([]string{from, to}, "FOLDER/")}
	case isFileOfOtherSize(from, size):
		return takenAsItIs(from, "it is the key to copy, and the file of that name differs from it", g.upload([]string{from}, to))
	}
	return doubt{}
}

// doubtTarget judges the key to which a file or another key is written.
func (j *job) doubtTarget(ctx context.Context, k, source string) (why, meant string) {
	name, hostless := path.Base(source), withoutHost(k)
	switch {
	case hostless != k && (namesFolder(hostless) || path.Base(hostless) == name):
		return notAPath, hostless
	case doubtKey(k) != "":
		return doubtKey(k), k
	case source == "-" || path.Base(k) == name || path.Ext(k) != "" && path.Ext(k) == path.Ext(name): // spare most writes the list
	case isLocalFolder(k) && isLocalFile(source), j.isFolder(ctx, k):
		return notAFolder, k + "/"
	}
	return "", k
}

// doubtGet judges a get that has succeeded. file is "" for a stream, and old is the file that was replaced, if any.
func (j *job) doubtGet(ctx context.Context, g guess, k, file string, old os.FileInfo) doubt {
	switch {
	case namesMany(k):
		return takenAsItIs(k, doubtKey(k), g.download([]string{k}, file))
	case file == "" || file == k || localPart.MatchString(file) && file[0] != '~':
	case withoutHost(file) != file && withoutHost(file) == path.Base(k):
		return takenAsItIs(file, "it names one local file", g.download([]string{k}, "."))
	case doubtKey(file) != "":
		return takenAsItIs(file, "it names one local file", g.download([]string{k}, file))
	case old != nil && looksExpanded([]string{k, file}), (path.Base(k) != path.Base(file) || isLocalFile(k)) && j.isKey(ctx, file):
		return doubt{showKey(file) + " is the file to write, and not a second key", lineForEach([]string{k, file}, func(w string) string { return g.line("get", w, w) })}
	}
	return doubt{}
}

// doubtAbsent finds the right line after the key in the first word was not found.
func (j *job) doubtAbsent(ctx context.Context, g guess, words ...string) doubt {
	meant := slices.Clone(words)
	switch k, hostless := words[0], withoutHost(words[0]); {
	case g.command.name == "get" && len(words) > 1 && plainKey(k) != plainKey(words[1]) && j.isKey(ctx, plainKey(words[1])):
		slices.Reverse(meant)
	case hostless != k && (namesMany(hostless) || j.isKey(ctx, hostless)):
		meant[0] = strings.Replace(k, ":", ":/", 1)
	case !namesMany(k) && path.Ext(k) == "" && len(g.words) <= lookWordsMax:
		g.recursive = j.isFolder(ctx, plainKey(k))
	}
	if line := g.rightLine(meant...); line != g.line(g.command.name, words...) {
		return doubt{line: line}
	}
	return doubt{}
}

// warnOfRemoval follows the rm of a key that was deleted, or else absent.
func (j *job) warnOfRemoval(ctx context.Context, g guess, k string, deleted bool) {
	if deleted {
		if namesMany(k) {
			j.warn(takenAsItIs(k, doubtKey(k), g.remove(k)), "it has deleted only that key")
		}
		return
	}
	d := j.doubtAbsent(ctx, g, k)
	if d.line != "" && g.args.On("f") {
		d = takenAsItIs(k, cmp.Or(doubtKey(k), "it names one key"), d.line)
	}
	j.warn(d, "there is no such key, so nothing was deleted for it")
}

func (j *job) look(ctx context.Context, k string) (client.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	return j.Pool.Current().Head(ctx, k, client.Read{})
}

func (j *job) isKey(ctx context.Context, word string) bool {
	if checkKey(word) != nil {
		return false
	}
	_, err := j.look(ctx, word)
	return err == nil
}

func (j *job) isFolder(ctx context.Context, k string) (found bool) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	_, _ = j.Pool.Current().List(ctx, client.ListQuery{Prefix: k + "/", Limit: 1}, func(apitypes.ListEntry) error {
		found = true
		return nil
	})
	return found
}
