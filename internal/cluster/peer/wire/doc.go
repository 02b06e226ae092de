// Package wire holds the messages between nodes: peer.proto defines them, and 'make proto' generates the code. Package
// peer sends and handles the messages.
package wire
