//go:build !race

package simulation

// defaultSeconds is how long TestSimulation runs by default. `make simulate` runs it for longer.
const defaultSeconds = 20
