package observability

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"
)

// writeTestConfig writes test versions of the shipped Prometheus configuration and rules to dir, and returns the path
// of the configuration. It changes only the targets and the durations. Labels and relabelling rules stay the same.
//
// The argument 'targets' holds the addresses to scrape, indexed by job name and then by target name.
func writeTestConfig(shippedDir, dir string, targets map[string]map[string]string) (string, error) {
	rules, err := os.ReadFile(filepath.Join(shippedDir, "rules.yml"))
	if err != nil {
		return "", err
	}
	if rules, err = speedUpRules(rules); err != nil {
		return "", fmt.Errorf("rules.yml: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "rules.yml"), rules, 0o600); err != nil {
		return "", err
	}
	config, err := os.ReadFile(filepath.Join(shippedDir, "prometheus.yml"))
	if err != nil {
		return "", err
	}
	if config, err = retarget(config, targets); err != nil {
		return "", fmt.Errorf("prometheus.yml: %w", err)
	}
	path := filepath.Join(dir, "prometheus.yml")
	return path, os.WriteFile(path, config, 0o600)
}

// retarget returns the configuration with its targets replaced by the given ones. The new configuration expects
// rules.yml in the same folder.
func retarget(file []byte, targets map[string]map[string]string) ([]byte, error) {
	var config map[string]any
	if err := yaml.Unmarshal(file, &config); err != nil {
		return nil, err
	}
	global, _ := config["global"].(map[string]any)
	if global == nil {
		return nil, fmt.Errorf("there is no global section")
	}
	interval := model.Duration(scrapeInterval).String()
	global["scrape_interval"], global["evaluation_interval"] = interval, interval
	delete(global, "scrape_timeout")
	config["rule_files"] = []string{"rules.yml"}
	jobs, _ := config["scrape_configs"].([]any)
	for _, entry := range jobs {
		job, _ := entry.(map[string]any)
		name, _ := job["job_name"].(string)
		addresses, ok := targets[name]
		if !ok {
			return nil, fmt.Errorf("the test has no targets for the job %q", name)
		}
		delete(targets, name)
		for key := range job {
			if strings.HasSuffix(key, "_sd_configs") || slices.Contains([]string{"static_configs", "scrape_interval", "scrape_timeout"}, key) {
				delete(job, key)
			}
		}
		var groups []any
		for target, address := range addresses {
			// Set __meta_dns_name, as Prometheus's DNS discovery would.
			groups = append(groups, map[string]any{"targets": []string{address}, "labels": map[string]string{"__meta_dns_name": target}})
		}
		job["static_configs"] = groups
	}
	for name := range targets {
		return nil, fmt.Errorf("there is no job %q", name)
	}
	return yaml.Marshal(config)
}
