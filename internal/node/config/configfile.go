package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// fromFile reads the YAML file that -config names. Each line sets one flag, written without its leading dash.
func fromFile(path Setting, getenv func(string) string, readFile func(string) ([]byte, error)) (settings, error) {
	b, err := readFile(path.Text)
	if errors.Is(err, fs.ErrNotExist) { // expand ~ and $NAME only if the literal path does not exist
		expanded, expandErr := expandPath(path.Text, getenv)
		if expandErr != nil {
			return nil, path.WrapError(expandErr)
		}
		if expanded != path.Text {
			path.Text = expanded
			b, err = readFile(expanded)
		}
	}
	if err != nil {
		return nil, path.WrapError(err)
	}
	text := textfile.Decode(b)
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var document, extra yaml.Node
	syntaxError := func(err error) error { // replaces err with findMistake's clearer message, if there is one
		if line, problem := findMistake(text); problem != "" {
			return fmt.Errorf("%s, line %d: %s", Quote(path.Text), line, problem)
		}
		return path.WrapError(err)
	}
	if err := decoder.Decode(&document); err == io.EOF {
		return nil, nil // the file is empty or has only comments
	} else if err != nil {
		return nil, syntaxError(oneLine(err))
	}
	if err := decoder.Decode(&extra); err != io.EOF {
		return nil, path.WrapError(errors.New("holds more than one document"))
	}
	mapping := document.Content[0]
	if mapping.Tag == "!!null" {
		return nil, nil
	}
	if mapping.Kind != yaml.MappingNode {
		return nil, syntaxError(fmt.Errorf("line %d: write one setting per line, as in 'port: 8000'", mapping.Line))
	}
	return settingsFromMapping(mapping, Quote(path.Text))
}

// settingsFromMapping converts the key-value pairs of a configuration file's YAML mapping to settings.
func settingsFromMapping(mapping *yaml.Node, file string) (settings, error) {
	found, firstLine := settings{}, map[string]int{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		name, line := pair[0].Value, pair[0].Line
		location := fmt.Sprintf("%s, line %d", file, line)
		f, known := LookupFlag(name)
		if known {
			name = f.Name
		}
		if takesList(name) {
			joinList(pair[1])
		}
		switch {
		case !known:
			return nil, fmt.Errorf("%s: %s is not a setting%s%s", location, Quote(name), suggestFlag(name, AllFlags(), func(f Flag) string { return f.Name }), confusableHint(name))
		case name == FileFlag:
			return nil, fmt.Errorf("%s: a configuration file cannot include another file", location)
		case firstLine[name] != 0:
			return nil, fmt.Errorf("%s: %s is set twice, first on line %d", location, name, firstLine[name])
		case pair[1].Kind != yaml.ScalarNode || pair[1].Tag == "!!null":
			return nil, fmt.Errorf("%s: %s needs one value, as in '%s: VALUE'", location, name, name)
		case strings.ContainsRune(pair[1].Value, utf8.RuneError):
			return nil, fmt.Errorf("%s: %s has a character that is not UTF-8: save the file as UTF-8", location, name)
		}
		firstLine[name] = line
		found[name] = Setting{Name: name, Text: pair[1].Value, From: location, rank: rankFile}
	}
	return found, nil
}

// joinList turns a list of plain values into one value, separated by spaces. It leaves other nodes unchanged.
func joinList(n *yaml.Node) {
	var items []string
	for _, item := range n.Content {
		if item.Kind != yaml.ScalarNode {
			return
		}
		items = append(items, item.Value)
	}
	if n.Kind == yaml.SequenceNode {
		n.SetString(strings.Join(items, " "))
	}
}

// findMistake looks for common typing and copy-paste mistakes. It returns the first line with such a mistake, and says
// what is wrong. findMistake runs only on an invalid file, to replace the YAML parser's cryptic message.
func findMistake(text string) (line int, problem string) {
	setting := regexp.MustCompile(`^([A-Za-z-]+)\s*([=:])(\S?)`)
	reserved := regexp.MustCompile(`^([A-Za-z-]+): +([*&!%@{[][^ ]*)`) // characters that have a meaning in YAML
	for raw := range strings.Lines(text) {
		line++
		raw = strings.TrimRight(raw, "\n")
		trimmed := strings.TrimLeftFunc(raw, unicode.IsSpace)
		indent := raw[:len(raw)-len(trimmed)]
		match := setting.FindStringSubmatch(trimmed)
		switch {
		case trimmed == "" || trimmed[0] == '#':
		case strings.HasPrefix(trimmed, "```") || strings.HasPrefix(trimmed, "~~~"):
			return line, "this is a Markdown code fence: remove the line"
		case strings.Contains(indent, "\t"):
			return line, "the line begins with a tab: remove the indentation"
		case confusableHint(indent) != "":
			return line, "the line begins with an unusual whitespace character" + confusableHint(indent)
		case match != nil && match[2] == "=":
			return line, fmt.Sprintf("write '%s: VALUE', with a colon", match[1])
		case match != nil && match[3] != "":
			return line, fmt.Sprintf("write '%s: VALUE', with a space after the colon%s", match[1], confusableHint(match[3]))
		case indent != "" && match != nil:
			return line, "begin settings at the start of the line"
		case reserved.MatchString(trimmed):
			return line, "put the value in quotes: " + reserved.ReplaceAllString(reserved.FindString(trimmed), `$1: "$2"`)
		case match == nil && confusableHint(raw) != "":
			return line, "this is not a setting" + confusableHint(raw)
		}
	}
	return 0, ""
}

// ReadFile reads a configuration file of at most 1 MiB.
func ReadFile(path string) ([]byte, error) {
	const limit = 1 << 20 // bytes
	f, err := os.Open(path)
	if err != nil {
		return nil, errors.Unwrap(err) // drop the path, which the caller adds to the message
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	if len(text) > limit {
		return nil, fmt.Errorf("longer than %s", rules.FormatSize(limit))
	}
	return text, nil
}

// oneLine removes the "yaml: " prefix and all line breaks from a YAML error.
func oneLine(err error) error {
	return errors.New(strings.Join(strings.Fields(strings.TrimPrefix(err.Error(), "yaml: ")), " "))
}
