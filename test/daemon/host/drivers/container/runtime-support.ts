import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { afterEach, beforeEach, vi } from 'vitest'
import { createContainerRuntime } from '../../../../../daemon/host/drivers/container/container-runtime.ts'
import { createOwnUsers } from '../../../../../daemon/host/drivers/process/own-users.ts'
import type { ProgramInstance } from '../../../../../daemon/host/drivers/runtime.ts'
import { type NodeId, settings, sha256 } from '../../../../../protocol/index.ts'
import { unpinAll } from '../../../../support/pins.ts'

export const signal = new AbortController().signal
export const image = sha256(Buffer.from('v1'))
export let dir: string
export let data: string
export let slot: string

/** Gives each test of the calling file new directories. */
export function useDirectories(): void {
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'fleetd-container-'))
    data = join(dir, 'data')
    slot = join(dir, 'slots/a')
  })

  afterEach(async () => {
    vi.unstubAllEnvs()
    vi.restoreAllMocks()
    await unpinAll(dir)
    await rm(dir, { recursive: true, force: true })
  })
}

export function runtimeOf({
  node = 'n1',
  releaseUsers = undefined as string[] | undefined,
  dataOwners = undefined as unknown,
} = {}) {
  const host = {
    variables: async () => ({}),
    dataDirectory: () => data,
    manifestOf: () => undefined,
    releaseUsers,
    dataOwners,
    ownUsers: createOwnUsers(dir),
    secrets: { resolve: async () => ({}), redact: (output: string) => output },
  }
  const log = pino({ level: 'silent' })
  return createContainerRuntime({ node: node as NodeId, layer: 'shop', directory: dir, host, log })
}

export function instanceOf(written: object, secrets: Record<string, string> = {}): ProgramInstance {
  const run = settings.runSchema.parse(written)
  return { image, slot, run, fromRelease: true, env: { FLEET_DATA: data, ...run.env, ...secrets } }
}
