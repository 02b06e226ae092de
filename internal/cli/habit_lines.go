package cli

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

// A guess finds the line that somebody meant who has typed get, put, cp, rm or ls as for another program.
type guess struct {
	*invocation
	recursive bool // the source is a folder
}

const youMeant = "you may have meant: "

// foreignSwitch matches flags of other programs that take no value. After any other, the words are uncertain.
var foreignSwitch = regexp.MustCompile(`^--?([rRfailhpqv]+|recursive|force|prefix|quiet|human-readable)$`)

// withRightLine adds the line that was most likely meant to the refusal of a command's arguments.
func (in *invocation) withRightLine(err error) error {
	uncertain := slices.ContainsFunc(in.args.Unknown, func(f string) bool { return !foreignSwitch.MatchString(f) })
	if uncertain || slices.Contains(in.words, "") || in.args.On("escaped") {
		return err
	}
	line := guess{in, in.hasForeign("rR", "recursive", "prefix")}.rightLine(in.words...)
	if line == "" || in.args.Unknown == nil && line == in.line(in.command.name, in.words...) {
		return err
	}
	return fmt.Errorf("%w; %s%s", err, youMeant, line)
}

// hasForeign reports whether an unknown flag has one of the names, or is a group like -rf with one of the letters.
func (in *invocation) hasForeign(letters string, names ...string) bool {
	return slices.ContainsFunc(in.args.Unknown, func(f string) bool {
		f = strings.TrimLeft(f, "-")
		return slices.Contains(names, f) || len(f) <= 4 && strings.ContainsAny(f, letters)
	})
}

// rightLine returns "" if it has no idea.
func (g guess) rightLine(words ...string) string {
	if len(words) == 0 && g.command.name == "ls" {
		return g.list("")
	} else if len(words) == 0 {
		return ""
	}
	first, from, to := words[0], words, ""
	if last := len(words) - 1; last > 0 {
		from, to = words[:last], words[last]
	}
	local := first == "-" || localFiles(first) != nil
	switch name := g.command.name; {
	case name == "ls":
		return lineForEach(words, g.list)
	case name == "rm":
		return lineForEach(words, g.remove)
	case name == "get" && len(from) > 1 && !namesFolder(to) && !isLocalFolder(to):
		return g.download(words, ".")
	case name == "get":
		return g.download(from, to)
	case name == "put" && g.args.Own["into"] != nil:
		return g.upload(words, asFolder(g.args.Last("into")))
	case name == "put" && isLocalFile(first) && isLocalFile(to) && path.Clean(first) != path.Clean(to):
		return g.upload(words, "FOLDER/")
	case name == "put" && (to == "-" || localFiles(to) != nil && (!local || !isLocalFolder(to))):
		return g.upload(words[1:], first)
	case (name == "put" || name == "cp") && local:
		if isLocalFolder(to) {
			to = asFolder(to)
		}
		return g.upload(from, withoutHost(to))
	case name == "cp" && to != "":
		return g.copy(from, to)
	}
	return ""
}

func (g guess) upload(words []string, to string) string {
	var files []string
	for _, word := range words {
		if matches := localFiles(word); matches != nil {
			files = append(files, matches...)
		} else {
			files = append(files, word)
		}
	}
	if to = plainKey(to); strings.Contains(to, "*") {
		to = to[:strings.LastIndex(to[:strings.Index(to, "*")], "/")+1]
	}
	switch one := len(files) == 1; {
	case one && isLocalFolder(files[0]):
		return g.line("import -into "+rules.Quote(asFolder(cmp.Or(to, plainKey(path.Base(files[0])), "FOLDER"))), files[0])
	case one && !namesFolder(to):
		return g.line("put", to, files[0])
	case files[0] == "-":
		return g.line("put", asFolder(to)+"NAME", "-")
	case one && to == "":
		return g.line("put", path.Base(files[0]), files[0])
	}
	return g.line("put -into "+rules.Quote(cmp.Or(asFolder(to), ".")), files...)
}

func (g guess) download(keys []string, to string) string {
	if remotePart.MatchString(to) || strings.Contains(to, "*") {
		to = "."
	} else if to == "~" || strings.HasPrefix(to, "~/") {
		to = g.getenv("HOME") + to[1:]
	}
	return lineForEach(keys, func(word string) string {
		switch k, many, exact := g.source(word); {
		case !exact:
			return g.line("ls -r", k)
		case many && (to == "" || to == "-" || localFiles(to) != nil): // an export needs an empty folder
			return g.line("export -prefix " + rules.Quote(k) + " -to NEW_FOLDER")
		case many:
			return g.line("export -prefix " + rules.Quote(k) + " -to " + rules.Quote(to))
		case strings.HasSuffix(to, "/") || isLocalFolder(to):
			return g.line("get", k, path.Join(to, path.Base(k)))
		default:
			return g.line("get", k, to)
		}
	})
}

func (g guess) copy(keys []string, to string) string {
	if to == "-" || localPart.MatchString(to) || remotePart.MatchString(keys[0]) && !remotePart.MatchString(to) {
		return g.download(keys, to)
	}
	command := "cp"
	if g.hasForeign("f", "force") {
		command += " -overwrite"
	}
	if to = plainKey(to); strings.Contains(path.Base(to), "*") {
		to, _ = path.Split(to)
	}
	return lineForEach(keys, func(word string) string {
		switch k, many, exact := g.source(word); {
		case !exact || many && to == "":
			return g.line("ls -r", k)
		case many:
			return g.line("export -prefix "+rules.Quote(k)) + " | " + g.line("import -into "+rules.Quote(asFolder(to)))
		case namesFolder(to) || len(keys) > 1:
			return g.line(command, k, asFolder(to)+path.Base(k))
		default:
			return g.line(command, k, to)
		}
	})
}

func (g guess) remove(word string) string {
	switch k, many, exact := g.source(word); {
	case !exact: // never advise deleting more than was asked for
		return g.line("ls -r", k)
	case many:
		return g.line("delete -prefix " + rules.Quote(k))
	case g.hasForeign("f", "force"):
		return g.line("rm -f", k)
	default:
		return g.line("rm", k)
	}
}

func (g guess) list(word string) string {
	command := "ls"
	if g.hasForeign("l") {
		command += " -l"
	}
	if g.recursive {
		command += " -r"
	}
	prefix, _ := cutPattern(plainKey(word))
	return g.line(command, prefix)
}

// source returns the key that a word stands for, or the prefix of many. It is not exact if it would take other keys
// too, or all.
func (g guess) source(word string) (k string, many, exact bool) {
	k, exact = cutPattern(plainKey(word))
	pattern := k != plainKey(word)
	if g.recursive && !pattern {
		k = asFolder(k)
	}
	return k, pattern || namesFolder(k), exact && k != ""
}

func lineForEach(words []string, line func(string) string) string {
	var lines []string
	for _, word := range words {
		lines = append(lines, line(word))
	}
	return strings.Join(lines, " && ")
}

// line returns a line for a shell. It repeats the typed flags that fit the command, so that it asks the same cluster.
func (in *invocation) line(command string, words ...string) string {
	c, _ := lookupCommand(strings.Fields(command)[0])
	flags := slices.Concat(c.allFlags(), config.AllFlags())
	var args []string
	for i := 0; i < len(in.typed) && in.typed[i] != "--"; i++ {
		name, _, hasValue := strings.Cut(strings.TrimLeft(in.typed[i], "-"), "=")
		at := slices.IndexFunc(flags, func(f config.Flag) bool { return f.Name == name })
		if at < 0 || in.typed[i][0] != '-' || name == "escaped" || name == "into" || slices.Contains(in.args.Unknown, in.typed[i]) {
			continue
		}
		if args = append(args, in.typed[i]); flags[at].Placeholder != "" && !hasValue && i+1 < len(in.typed) {
			i++
			args = append(args, in.typed[i])
		}
	}
	if slices.ContainsFunc(words, func(w string) bool { return len(w) > 1 && w[0] == '-' }) {
		args = slices.Concat(args, []string{"--"}, words)
	} else {
		args = slices.Concat(words, args)
	}
	line := []string{"estorajed", command}
	for _, arg := range args {
		if arg != "" {
			line = append(line, rules.Quote(arg))
		}
	}
	return strings.Join(line, " ")
}
