package cli

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file reads single arguments as users of cp, scp and aws s3 mean them. It only serves advice: a key is always
// taken as it is typed.

var (
	// remotePart matches what stands before the key in a URL or in scp's HOST:PATH. A bucket counts as a folder. Keys
	// like user:42 are common, so a colon alone is not enough.
	remotePart = regexp.MustCompile(`^((https?|s?ftp|scp)://[^/]*|\w+://|[\w.-]+@[\w.-]+:|[\w.-]+:([~.]?/|[~.]?$))`)
	maybeHost  = regexp.MustCompile(`^[\w.-]+:([^:]*[./][^:]*)$`)
	localPart  = regexp.MustCompile(`^(/|(\.\.?|~)(/|$))+`)
	bucketOnly = regexp.MustCompile(`^(s3|gs)://[^/]+$`)
)

// plainKey returns the key that a word most likely stands for. A folder ends with a slash, or is empty.
func plainKey(word string) string {
	k := localPart.ReplaceAllString(remotePart.ReplaceAllString(word, ""), "")
	switch {
	case word == "-":
		return ""
	case bucketOnly.MatchString(word), strings.HasSuffix(k, "/."):
		return path.Clean(k) + "/"
	}
	return k
}

// withoutHost cuts the host off a word like host:dir/file. That may as well be a key, so callers need a further sign.
func withoutHost(word string) string {
	if remotePart.MatchString(word) {
		return word // plainKey reads it
	}
	return maybeHost.ReplaceAllString(word, "$1")
}

// doubtKey says why a key is most likely a mistake, or returns "".
func doubtKey(k string) string {
	switch {
	case k == "-":
		return "it names a key, and not standard input or output"
	case strings.Contains(k, "*"):
		return "it names one key, and is no pattern"
	case namesFolder(plainKey(k)):
		return notAFolder
	case plainKey(k) != k:
		return notAPath
	}
	return ""
}

const (
	notAFolder = "it names one key, and not a folder"
	notAPath   = "a key is no URL, no HOST:PATH and no path of a file"
)

func namesFolder(k string) bool { return k == "" || strings.HasSuffix(k, "/") }

func namesMany(k string) bool { return namesFolder(plainKey(k)) || strings.Contains(k, "*") }

func asFolder(k string) string {
	if namesFolder(k) {
		return k
	}
	return k + "/"
}

// cutPattern returns what stands before the first wildcard. exact is false if that prefix matches more than the pattern.
func cutPattern(k string) (prefix string, exact bool) {
	if i := strings.IndexAny(k, "*?["); i >= 0 {
		return k[:i], strings.Trim(k[i:], "*") == ""
	}
	return k, true
}

func isLocalFile(word string) bool {
	info, err := os.Stat(word)
	return err == nil && info.Mode().IsRegular()
}

func isLocalFolder(word string) bool {
	info, err := os.Stat(word)
	return err == nil && info.IsDir()
}

// localFiles returns the file or folder that a word names, or else those that it matches as a pattern.
func localFiles(word string) []string {
	if _, err := os.Stat(word); err == nil {
		return []string{word}
	}
	matches, _ := filepath.Glob(word)
	return matches
}

// areTwoFiles reports whether KEY and FILE both name local files. Who writes only the second as ./FILE knows which is which.
func areTwoFiles(k, file string) bool {
	return isLocalFile(k) && isLocalFile(file) && path.Clean(k) != path.Clean(file) && (localPart.MatchString(k) || !strings.HasPrefix(file, "./"))
}

// isFileOfOtherSize reports whether a word names a local file that a value of this size cannot come from.
func isFileOfOtherSize(word string, size int64) bool {
	info, err := os.Stat(word)
	return err == nil && info.Mode().IsRegular() && info.Size() != size
}

// looksExpanded reports whether several words are just what the shell makes of * or of a pattern like logs/*.sql.
func looksExpanded(words []string) bool {
	folder, name := path.Split(words[0])
	return len(words) > 1 && slices.ContainsFunc([]string{"", path.Ext(name)}, func(ending string) bool {
		return slices.Equal(localFiles(folder+"[^.]*"+ending), slices.Sorted(slices.Values(words)))
	})
}
