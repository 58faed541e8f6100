#!/bin/sh
# Each job has made exactly one credit.
cd "$KELPIE_CHAOS_DIR" || exit 1
! grep -cH credit -- * | grep -v ':1$'
