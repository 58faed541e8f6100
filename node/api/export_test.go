package api

// RequestsPerSecond lets a test reach the limit on a slow machine.
var RequestsPerSecond = &requestsPerSecond
