import { expect, test } from 'vitest'
import { createContactWatch } from '../../../../daemon/rollout/layer/contact.ts'

test.each([true, false])(
  "reports that the host was suspended only while a layer's health is in doubt (in doubt: %s)",
  isInDoubt => {
    const watch = createContactWatch({}, {}, () => isInDoubt)
    expect([60_000, 64_000, 94_000, 94_001].map(watch.wasFrozen)).toEqual([false, false, isInDoubt, false])
  },
)
