package config

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
)

// Write prints the settings in the format of a configuration file. A comment gives the origin of each value.
func Write(w io.Writer, c Config) {
	for _, s := range c.Settings {
		if s.Name == FileFlag {
			continue // -config is not allowed inside a configuration file
		}
		from := s.From
		if f, _ := LookupFlag(s.Name); s.Text == "" && f.DefaultHelp != "" {
			from += ": " + f.DefaultHelp
		}
		fmt.Fprintf(w, "%-40s # %s\n", s.Name+": "+YAMLScalar(s.Text), from)
	}
}

// YAMLScalar formats text as a YAML scalar. It quotes everything except booleans, numbers, and numbers with a unit.
func YAMLScalar(text string) string {
	if regexp.MustCompile(`^([0-9.]+[A-Za-z]*|true|false)$`).MatchString(text) {
		return text
	}
	return strconv.Quote(text)
}
