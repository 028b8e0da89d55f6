import { setTimeout } from 'node:timers/promises'
import { vi } from 'vitest'
import { conforms } from '../conformance.ts'
import { libp2pNetwork } from '../fixtures.ts'

// Simulate the always-busy event loop of a host in a large fleet, which defers every frame to a later turn.
vi.mock('../../../../daemon/base/round-budget.ts', () => ({ yieldIfBusy: () => setTimeout(2) }))

conforms({ name: 'libp2p on a busy host', create: libp2pNetwork })
