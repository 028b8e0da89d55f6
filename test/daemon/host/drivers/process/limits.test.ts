// Tests how fleetd sets up cgroups. test/machine/limits.vm.ts tests that the kernel enforces the limits.
import { once } from 'node:events'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { prepareSpawn } from '../../../../../daemon/base/spawn.ts'
import { AppGroup } from '../../../../../daemon/host/drivers/process/cgroups.ts'
import { LimitGroup } from '../../../../../daemon/host/drivers/process/limits.ts'
import { ability, lacks } from '../../../../support/needs.ts'
import { lab, textOf } from '../support.ts'

const CGROUPS = ['/sys/fs/cgroup', '/sys/fs/cgroup/unified'].find(path => existsSync(join(path, 'cgroup.procs')))

/** Creates a plain directory that imitates a delegated cgroup with the given controllers. */
function delegated(controllers: string): string {
  const { directory, close } = lab()
  onTestFinished(close)
  writeFileSync(join(directory, 'cgroup.controllers'), `${controllers}\n`)
  writeFileSync(join(directory, 'cgroup.subtree_control'), '')
  return directory
}

test.skipIf(lacks('root'))("writes cgroup limits in the kernel's units and reads the OOM kill count", async () => {
  const parent = delegated('cpu memory')
  const group = new LimitGroup('app-shop', 'shop', parent)
  const path = (await group.create({ memory: 1 << 29, cpus: 1.5 }))!
  const files = ['../cgroup.subtree_control', 'memory.max', 'cpu.max'].map(name => textOf(join(path, name)))
  expect(files).toEqual(['+memory +cpu', '536870912', '150000 100000'])
  for (const kills of [0, 2]) {
    writeFileSync(join(path, 'memory.events'), `max 7\noom 1\noom_kill ${kills}\noom_group_kill 0\n`)
    expect(await group.ranOutOfMemory()).toBe(kills > 0)
  }
})

test.skipIf(lacks('root'))("puts a restricted app's limits inside the app's cgroup", async () => {
  const parent = delegated('cpu memory')
  await new AppGroup('shop', parent).create()
  const path = (await new LimitGroup('run-1', 'shop', parent).create({ memory: 1 << 29 }))!
  expect(path).toBe(join(parent, 'restricted-shop/run-1'))
  for (const above of ['..', '../..']) expect(textOf(join(path, above, 'cgroup.subtree_control'))).toBe('+memory')
  writeFileSync(join(path, 'memory.events'), 'oom_kill 1\n')
  expect(await new LimitGroup('run-1', 'shop', parent).ranOutOfMemory()).toBe(true)
})

test.skipIf(lacks('root'))('reports a missing cgroup controller only if a limit needs it', async () => {
  const group = new LimitGroup('app-shop', 'shop', delegated('cpu'))
  expect(await group.problem({ cpus: 1 })).toBeUndefined()
  expect(await group.problem({ memory: 1 << 29 })).toContain('has no memory controller')
  expect(await group.create({ memory: 1 << 29 })).toBeUndefined()
})

test.skipIf(lacks('root', ability('a writable cgroup2 file system', `test -w '${CGROUPS}'`)))(
  'starts a program in a cgroup as another user, and kills the program when the cgroup is removed',
  async () => {
    const name = `fleetd-test-${process.pid}`
    const [group, cgroup] = [new LimitGroup(name, 'shop', CGROUPS), join(CGROUPS!, name)]
    mkdirSync(cgroup)
    onTestFinished(() => group.remove())
    const command = ['/bin/sh', '-c', 'grep ^0:: /proc/self/cgroup; exec sleep 600']
    const spawn = await prepareSpawn({ command, env: {}, cwd: '/', account: { uid: 65534, gid: 65534 }, cgroup })
    const child = spawn(['ignore', 'pipe', 'ignore'])
    expect(String(await once(child.stdout!, 'data'))).toContain(`/${name}\n`)
    const exited = once(child, 'exit')
    await group.remove()
    expect(await exited).toEqual([null, 'SIGKILL'])
    expect(existsSync(cgroup)).toBe(false)
  },
)
