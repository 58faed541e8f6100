//go:build !linux

package machine

import "errors"

func limitFileSize(_, _ int64) error { return errors.ErrUnsupported }
