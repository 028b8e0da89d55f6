import { type ChildProcess, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { afterEach, describe, expect, it } from 'vitest'
import { identify, type ProcessIdentity } from '../../../../../daemon/base/state/index.ts'
import { findByEnvironment, signalGroup } from '../../../../../daemon/host/drivers/process/process-group.ts'
import { listProcesses, processInfo } from '../../../../../daemon/host/drivers/process/process-table.ts'
import { eventually } from '../../../../support/wait.ts'

const children: ChildProcess[] = []
afterEach(() => {
  for (const child of children.splice(0)) {
    try {
      process.kill(-child.pid!, 'SIGKILL')
    } catch {
      // The process group has already exited.
    }
  }
})

async function leader(script: string, env: NodeJS.ProcessEnv = process.env): Promise<[ChildProcess, ProcessIdentity]> {
  const child = spawn('/bin/sh', ['-c', script], { detached: true, stdio: 'ignore', env })
  children.push(child)
  return [child, (await identify(child.pid!))!]
}
const ended = (child: ChildProcess): Promise<void> => new Promise(resolve => child.once('exit', () => resolve()))

const isGroupAlive = ({ pid }: ProcessIdentity): boolean =>
  listProcesses()
    .map(processInfo)
    .some(info => info?.group === pid && !info.hasEnded)

describe('a process group', () => {
  it('detects and signals a group whose leader has exited', async () => {
    const [child, identity] = await leader('sleep 600 & sleep 0.05')
    await ended(child)
    expect(isGroupAlive(identity)).toBe(true)
    await signalGroup(identity, 'SIGTERM')
    await eventually('the group to be gone', () => !isGroupAlive(identity))
  })

  it('does not signal a group whose id was reused by a later process', async () => {
    const [child, identity] = await leader('exec sleep 600')
    const earlier: ProcessIdentity = { pid: identity.pid, startTime: String(Number(identity.startTime) - 1) }
    await signalGroup(earlier, 'SIGKILL')
    // An exit by SIGINT proves that the SIGKILL above was never sent.
    const end = new Promise(resolve => child.once('exit', (_, signal) => resolve(signal)))
    await signalGroup(identity, 'SIGINT')
    expect(await end).toBe('SIGINT')
    expect(isGroupAlive(identity)).toBe(false)
  })

  it('a search by environment variable finds the process group leader, not its children', async () => {
    const value = randomUUID()
    const [, identity] = await leader('sleep 600 & wait', { ...process.env, TEST_RUN: value })
    expect(await findByEnvironment('TEST_RUN', value)).toEqual(identity)
    expect(await findByEnvironment('TEST_RUN', randomUUID())).toBeUndefined()
  })
})
