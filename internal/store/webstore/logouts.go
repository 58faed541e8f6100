package webstore

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// When a user logs out of the dashboard on one node, the login must stop working on all other nodes too. So each
// node adds its logouts to a shared sorted set, and reads the logouts of the other nodes from there. A session in
// this file is a login to the dashboard, and not the session of a node.

// Logouts maps the id of each session whose user has logged out to the time of its login, in milliseconds.
type Logouts map[string]int64

// ExchangeLogouts adds the logouts in "more" to the shared set, and returns the contents of the set. The argument
// "most" limits the size of the set: the logouts with the newest logins stay, and the others are deleted. The whole
// set expires when no logout has been added for keptFor.
func (s Store) ExchangeLogouts(ctx context.Context, more Logouts, most int, keptFor time.Duration) (Logouts, error) {
	key := s.Keys.Shared("logouts")
	if len(more) > 0 {
		var members []redis.Z
		for id, began := range more {
			members = append(members, redis.Z{Member: id, Score: float64(began)})
		}
		err := s.Force(ctx, func(pipe store.Pipe) {
			pipe.ZAdd(ctx, key, members...)
			pipe.Expire(ctx, key, keptFor)
		})
		if err != nil {
			return nil, store.Wrap("record a logout", "", "", err)
		}
	}
	stored, err := s.Redis.ZRangeWithScores(ctx, key, 0, -1).Result()
	all := Logouts{}
	var surplus []any
	for i, z := range stored {
		if i < len(stored)-most {
			surplus = append(surplus, z.Member)
		} else {
			all[z.Member.(string)] = int64(z.Score)
		}
	}
	if len(surplus) > 0 {
		err = s.Redis.ZRem(ctx, key, surplus...).Err()
	}
	return all, store.Wrap("read the logouts", "", "", err)
}
