package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// fromFile reads the YAML file at path. Each line sets one flag, whose name is written without the leading dash.
func fromFile(path Setting, getenv func(string) string, readFile func(string) ([]byte, error)) (settings, error) {
	b, err := readFile(path.Text)
	if errors.Is(err, fs.ErrNotExist) { // expand ~ and $NAME only if the literal path does not exist
		whole, wrong := expandPath(path.Text, getenv)
		if wrong != nil {
			return nil, path.wrapError(wrong)
		}
		if whole != path.Text {
			path.Text = whole
			b, err = readFile(whole)
		}
	}
	if err != nil {
		return nil, path.wrapError(err)
	}
	text := decodeText(b)
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var document, more yaml.Node
	notYAML := func(err error) error { // replaces err with findMistake's clearer message, if there is one
		if line, what := findMistake(text); what != "" {
			return fmt.Errorf("%s, line %d: %s", quoteValue(path.Text), line, what)
		}
		return path.wrapError(err)
	}
	if err := decoder.Decode(&document); err == io.EOF {
		return nil, nil // the file is empty or has only comments
	} else if err != nil {
		return nil, notYAML(oneLine(err))
	}
	if err := decoder.Decode(&more); err != io.EOF {
		return nil, path.wrapError(errors.New("holds more than one document"))
	}
	lines := document.Content[0]
	if lines.Tag == "!!null" {
		return nil, nil
	}
	if lines.Kind != yaml.MappingNode {
		return nil, notYAML(fmt.Errorf("line %d: write one setting per line, as in 'port: 8000'", lines.Line))
	}
	return settingsIn(lines, quoteValue(path.Text))
}

// settingsIn converts the key-value pairs of a configuration file's YAML mapping to settings.
func settingsIn(lines *yaml.Node, file string) (settings, error) {
	found, first := settings{}, map[string]int{}
	for pair := range slices.Chunk(lines.Content, 2) {
		name, line := pair[0].Value, pair[0].Line
		where := fmt.Sprintf("%s, line %d", file, line)
		switch _, err := flagNamed(name); {
		case err != nil:
			return nil, fmt.Errorf("%s: %s is not a setting%s%s", where, quoteValue(name), suggestion(name, func(f flag) string { return f.name }), confusableHint(name))
		case name == configFlag:
			return nil, fmt.Errorf("%s: a configuration file cannot include another file", where)
		case first[name] != 0:
			return nil, fmt.Errorf("%s: %s is set twice, first on line %d", where, name, first[name])
		case pair[1].Kind != yaml.ScalarNode || pair[1].Tag == "!!null":
			return nil, fmt.Errorf("%s: %s needs one value, as in '%s: VALUE'", where, name, name)
		case strings.ContainsRune(pair[1].Value, utf8.RuneError):
			return nil, fmt.Errorf("%s: %s has a character that is not UTF-8: save the file as UTF-8", where, name)
		}
		first[name] = line
		found[name] = Setting{Name: name, Text: pair[1].Value, From: where, rank: byFile}
	}
	return found, nil
}

// decodeText converts a file's contents to text. It accepts UTF-8 and UTF-16, with or without a byte-order mark, and any
// line endings. Invalid bytes become utf8.RuneError, which is harmless inside a YAML comment.
func decodeText(b []byte) string {
	low, high := bytes.HasPrefix(b, []byte{0xff, 0xfe}), bytes.HasPrefix(b, []byte{0xfe, 0xff})
	// Detect UTF-16 without a byte-order mark. Settings are ASCII text, so in UTF-16 every second byte is zero.
	if len(b) >= 2 && !low && !high {
		low, high = b[0] != 0 && b[1] == 0, b[0] == 0 && b[1] != 0
	}
	text := string(b)
	if low || high {
		var units []uint16
		for pair := range slices.Chunk(b[:len(b)/2*2], 2) {
			if low {
				units = append(units, binary.LittleEndian.Uint16(pair))
			} else {
				units = append(units, binary.BigEndian.Uint16(pair))
			}
		}
		text = string(utf16.Decode(units))
	}
	text = strings.ToValidUTF8(text, string(utf8.RuneError))
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(text, "\ufeff"))
}

// findMistake finds the first line of a file that is not a valid setting, and says what is wrong with it. It recognizes
// common typing and copy-paste mistakes. It runs only on an invalid file, to replace the YAML parser's cryptic message.
func findMistake(text string) (line int, what string) {
	setting := regexp.MustCompile(`^([A-Za-z-]+)\s*([=:])(\S?)`)
	reserved := regexp.MustCompile(`^([A-Za-z-]+): +([*&!%@{[][^ ]*)`) // characters that have a meaning in YAML
	for part := range strings.Lines(text) {
		line++
		part = strings.TrimRight(part, "\n")
		begins := strings.TrimLeftFunc(part, unicode.IsSpace)
		indent := part[:len(part)-len(begins)]
		found := setting.FindStringSubmatch(begins)
		switch {
		case begins == "" || begins[0] == '#':
		case strings.HasPrefix(begins, "```") || strings.HasPrefix(begins, "~~~"):
			return line, "this is a Markdown code fence: remove the line"
		case strings.Contains(indent, "\t"):
			return line, "the line begins with a tab: remove the indentation"
		case confusableHint(indent) != "":
			return line, "the line begins with an unusual whitespace character" + confusableHint(indent)
		case found != nil && found[2] == "=":
			return line, fmt.Sprintf("write '%s: VALUE', with a colon", found[1])
		case found != nil && found[3] != "":
			return line, fmt.Sprintf("write '%s: VALUE', with a space after the colon%s", found[1], confusableHint(found[3]))
		case indent != "" && found != nil:
			return line, "begin settings at the start of the line"
		case reserved.MatchString(begins):
			return line, "put the value in quotes: " + reserved.ReplaceAllString(reserved.FindString(begins), `$1: "$2"`)
		case found == nil && confusableHint(part) != "":
			return line, "this is not a setting" + confusableHint(part)
		}
	}
	return 0, ""
}

// readConfigFile reads a configuration file of at most 1 MiB.
func readConfigFile(path string) ([]byte, error) {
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
		return nil, fmt.Errorf("longer than %s", sizeText(limit))
	}
	return text, nil
}

// oneLine removes the "yaml: " prefix and all line breaks from a YAML error.
func oneLine(err error) error {
	return errors.New(strings.Join(strings.Fields(strings.TrimPrefix(err.Error(), "yaml: ")), " "))
}
