package clients

import "slices"

// A tool is a program that has a recipe.
type tool struct {
	name     string   // for -tools
	section  string   // the heading of its recipe
	script   string   // in testdata; Prometheus has a test of its own instead
	needs    []string // programs in PATH, and absolute paths
	packages string   // the Debian packages that provide them
	source   string   // where to get it, if Debian lacks it
	cache    bool     // its keys must expire; those of the other tools must not
	counted  string   // the rule whose hits and misses the script writes to the file counts
}

func allTools() []tool { return slices.Concat(cheapTools(), heavyTools(), otherTools()) }

// cheapTools run in every part.
func cheapTools() []tool {
	return []tool{
		{name: "curl", section: "curl", script: "curl.sh", needs: []string{"curl"}, packages: "curl"},
		{name: "wget", section: "wget", script: "wget.sh", needs: []string{"wget"}, packages: "wget"},
		{name: "ccache", section: "ccache", script: "ccache.sh", needs: []string{"ccache", "gcc", "socat", "curl"}, packages: "ccache gcc socat curl", cache: true, counted: "ccache/"},
		{name: "apt", section: "apt", script: "apt.sh", needs: []string{"apt-get", "dpkg-scanpackages", "curl"}, packages: "dpkg-dev curl"},
		{name: "git", section: "git", script: "git.sh", needs: []string{"git", "curl"}, packages: "git curl"},
		{name: "go", section: "Go", script: "go.sh", needs: []string{"git", "curl"}, packages: "git curl"},
		{name: "rclone", section: "rclone", script: "rclone.sh", needs: []string{"rclone", "curl"}, packages: "rclone curl"},
		{name: "restic", section: "restic", script: "restic.sh", needs: []string{"restic", "rclone", "curl"}, packages: "restic rclone curl"},
		{name: "prometheus", section: "Prometheus", needs: []string{"prometheus"}, source: "run 'make prometheus'"},
	}
}

// heavyTools take long to install, so -part divides them.
func heavyTools() []tool {
	const plugins = "/usr/share/maven-repo/org/apache/maven/plugins/"
	return []tool{
		{name: "bazel", section: "Bazel", script: "bazel.sh", needs: []string{"bazel"}, packages: "bazel-bootstrap", cache: true, counted: "bazel/ac/"},
		{name: "gradle", section: "Use a cache from CI", script: "gradle.sh", needs: []string{"gradle"}, packages: "gradle", cache: true},
		{
			name: "maven", section: "Maven", script: "maven.sh",
			needs:    []string{"mvn", plugins + "maven-install-plugin", plugins + "maven-deploy-plugin"},
			packages: "maven libmaven-install-plugin-java libmaven-deploy-plugin-java",
		},
		{name: "nix", section: "Nix", script: "nix.sh", needs: []string{"nix", "nix-store"}, packages: "nix-bin"},
	}
}

// otherTools are not in Debian, and take minutes to build. They run only if -tools or -also names them.
func otherTools() []tool {
	const section = "Terraform and OpenTofu"
	return []tool{
		{name: "terraform", section: section, script: "terraform.sh", needs: []string{"terraform"}, source: "put Terraform into PATH"},
		{name: "tofu", section: section, script: "terraform.sh", needs: []string{"tofu"}, source: "run 'make tofu'"},
	}
}
