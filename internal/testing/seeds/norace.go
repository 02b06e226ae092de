//go:build !race

package seeds

const raceDivisor = 1
