package qed

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// Witness quorum and maximum age (docs/reference/spec.md, section 8). A cosigned snapshot covers all its
// prefixes, but dates only itself and its extensions.

const (
	quorumPoll   = 50 * time.Millisecond
	quorumMargin = 250 * time.Millisecond
	publishedMax = 8
	cosignedMax  = 64
	skewMillis   = 5 * 60_000
	undated      = -1
)

type clock struct {
	now  func() time.Time
	asOf time.Time
}

func (c clock) millis() int64 {
	if c.now == nil {
		return time.Now().UnixMilli()
	}
	return c.now().UnixMilli()
}

func (c clock) isFuture(millis int64) bool { return millis > c.millis()+skewMillis }

func (c clock) hasExpired(expiresAt int64) bool {
	return expiresAt > 0 && expiresAt <= c.millis() && (c.asOf.IsZero() || expiresAt <= c.asOf.UnixMilli())
}

func (c clock) checkAge(state Snapshot, signedAt int64, maxAge time.Duration) error {
	if maxAge == 0 {
		return nil
	}
	if signedAt == undated {
		return fail("head-stale", "cannot determine the age of version %d: the quorum has cosigned only later versions", state.Version)
	}
	if c.isFuture(signedAt) {
		return fail("head-stale", "cannot determine the age of version %d: it is dated in the future", state.Version)
	}
	if age := c.millis() - signedAt; age > maxAge.Milliseconds() {
		return fail("head-stale", "the snapshot is %d ms old; the maximum age is %s", age, maxAge)
	}
	return nil
}

type cosigned struct {
	SignedSnapshot
	time int64
}

// cosignedCache has the largest verified snapshots with a quorum, in ascending order. It keeps
// several, because concurrent responses arrive out of order.
type cosignedCache struct {
	mutex sync.Mutex
	list  []cosigned
}

func (c *cosignedCache) add(one cosigned, clock clock) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	// A future time would hide the correct ones that follow it.
	c.list = slices.DeleteFunc(c.list, func(known cosigned) bool { return clock.isFuture(known.time) })
	at, has := slices.BinarySearchFunc(c.list, one, func(a, b cosigned) int {
		return cmp.Compare(a.Snapshot.Version, b.Snapshot.Version)
	})
	if !has {
		c.list = slices.Insert(c.list, at, one)
		c.list = c.list[max(0, len(c.list)-cosignedMax):]
	} else if one.time >= c.list[at].time {
		c.list[at] = one
	}
}

// around returns the most recently cosigned prefix of a version and its smallest cosigned
// extension. Both can be the version itself. A missing one is undated.
func (c *cosignedCache) around(version int64) (earlier, later cosigned) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	earlier.time, later.time = undated, undated
	for _, one := range c.list {
		if one.Snapshot.Version <= version && one.time >= earlier.time {
			earlier = one
		}
		if one.Snapshot.Version >= version {
			return earlier, one
		}
	}
	return earlier, later
}

// awaitQuorum waits until the quorum has cosigned this snapshot or an extension of it, and returns
// the snapshot's time. Cosignatures arrive with published snapshots, shortly after an append.
func (c *Client) awaitQuorum(ctx context.Context, signed SignedSnapshot) (int64, error) {
	signedAt, missing := checkPolicy(signed, c.trust.policy)
	if c.trust.quorum == nil || missing != nil && CodeOf(missing) != "cosignatures-missing" {
		return signedAt, missing
	}
	if missing == nil {
		c.cosigned.add(cosigned{signed, signedAt}, c.clock)
	}
	from := signed.Snapshot.Version
	for polls := 0; ; polls++ {
		earlier, later := c.cosigned.around(signed.Snapshot.Version)
		// An idle log is cosigned again periodically, so a stale cached time is refreshed once.
		if later.time != undated && (polls > 0 || missing == nil || c.clock.checkAge(signed.Snapshot, earlier.time, c.maxAge) == nil) {
			return earlier.time, nil
		}
		deadline, _ := ctx.Deadline()
		if polls > 0 && (time.Until(deadline) < quorumMargin || !sleep(ctx, quorumPoll)) {
			return 0, missing
		}
		if err := c.fetchCosigned(ctx, signed.Snapshot.Version, &from); err != nil {
			return 0, err
		}
	}
}

// fetchCosigned verifies and caches the first published snapshot with a quorum from this version on.
// It advances `from` past a full page, because snapshots from a witness outage never get a quorum.
func (c *Client) fetchCosigned(ctx context.Context, version int64, from *int64) error {
	response, err := c.caller.call(ctx, get("/snapshots?from="+decimal(*from)+"&limit="+decimal(publishedMax)))
	if err != nil {
		return err
	}
	object, _ := response.(map[string]any)
	r := reader{}
	published := listOf(&r, object["snapshots"], publishedMax, r.signedSnapshot)
	if r.err != nil {
		return r.err
	}
	if len(published) == 0 {
		c.caller.nextNode()
	} else if len(published) == publishedMax {
		*from = published[publishedMax-1].Snapshot.Version
	}
	for _, signed := range published {
		if signed.Snapshot.Version < version {
			continue
		}
		signedAt, err := checkPolicy(signed, c.trust.policy)
		if CodeOf(err) == "cosignatures-missing" {
			continue
		}
		if err == nil {
			err = c.checkAgainstHead(ctx, signed, -1, nil)
		}
		if err == nil {
			c.cosigned.add(cosigned{signed, signedAt}, c.clock)
		}
		return err
	}
	return nil
}
