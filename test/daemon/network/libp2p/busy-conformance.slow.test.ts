import { setTimeout } from 'node:timers/promises'
import { vi } from 'vitest'
import * as roundBudget from '../../../../daemon/base/round-budget.ts'
import { conforms } from '../conformance.ts'
import { libp2pNetwork } from '../fixtures.ts'

// Simulate the always-busy event loop of a host in a large fleet, which defers every frame to a later turn.
vi.spyOn(roundBudget, 'yieldIfBusy').mockImplementation(() => setTimeout(2))

conforms({ name: 'libp2p on a busy host', create: libp2pNetwork })
