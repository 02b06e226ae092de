// Package security handles authentication and authorization: the tokens of clients, and the certificates of nodes.
//
// Certificates are files in one folder, named as in Kubernetes and cert-manager: ca.crt, tls.crt and tls.key. Issue
// makes such folders. OpenCertificates reads one, and Watch reloads it when the files change. network.go has TLS
// between nodes.
//
// The token file holds each token's hash and grants, never its secret (tokenfile.go). Tokens finds a client's token,
// and package api enforces the grants. places.go keeps unauthenticated clients from using up a port's connections.
package security
