// Package redisclient gets the wrapper methods, which shows that the test can find them.
package redisclient

import "github.com/redis/go-redis/v9"

var Client *redis.Client
