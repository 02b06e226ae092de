package apitypes

// PolicyType is the media type of the policy's text.
const PolicyType = "application/yaml"

// A Policy is the response body of /_policy?format=json.
type Policy struct {
	Open   bool    `json:"open"` // clients need no token
	Tokens []Token `json:"tokens"`
	Rules  []Rule  `json:"rules"`
}

// A Token is one token of a Policy.
type Token struct {
	Name    string   `json:"name"`
	Grants  []string `json:"grants"` // as the flags of 'estorajed token', quoted for a shell
	Expires string   `json:"expires,omitempty"`
}

// A Rule has the rules of a Policy for one prefix.
type Rule struct {
	Path  string   `json:"path"`  // the prefix, percent-encoded
	Flags []string `json:"flags"` // of 'estorajed rule', quoted for a shell
}

// A Spread says where a change of the policy holds. A majority of the nodes has saved it.
type Spread struct {
	InForce []string `json:"in_force"`
	Missing []string `json:"missing,omitempty"`  // the nodes that have not confirmed it
	LeftOut []string `json:"left_out,omitempty"` // the tokens of the request that had been revoked
}

// OwnSettings describes the tokens and rules that a node has from its own files and flags.
type OwnSettings struct {
	Tokens   string `json:"tokens,omitempty"`         // hash of what its token file grants; empty without a file
	Rules    string `json:"rules,omitempty"`          // hash of its rules; empty without rules
	Required bool   `json:"require_tokens,omitempty"` // it has no file, but -require-tokens
}

// The values of OwnSettings.Tokens that are no hash.
const (
	NoTokens           = "none"          // the file has no tokens
	TokensAwaitRestart = "until restart" // the node's settings no longer name the file
)
