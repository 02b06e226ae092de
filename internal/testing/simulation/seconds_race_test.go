//go:build race

package simulation

// defaultSeconds is how long TestSimulation runs by default. It is shorter under the race detector, which slows the
// simulation down without testing anything new.
const defaultSeconds = 15
