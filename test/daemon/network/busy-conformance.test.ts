import { setTimeout } from 'node:timers/promises'
import { vi } from 'vitest'
import { conforms } from './conformance.ts'
import { libp2pNetwork } from './fixtures.ts'

// A host of a large fleet whose event loop is always busy, so that every frame waits for a later round.
vi.mock('../../../daemon/base/round-budget.ts', () => ({ yieldIfBusy: () => setTimeout(2) }))

conforms({ name: 'libp2p on a busy host', create: libp2pNetwork })
