import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'

/**
 * Returns a shell command that writes a list of its inherited file descriptors to `file`. The list also includes
 * descriptor 3, which `ls` itself opens to read the directory.
 */
const list = (file: string): string => `ls /proc/self/fd >${file}.new && mv ${file}.new ${file}`

describe.skipIf(lacks('root'))('file descriptors inherited from a root daemon', () => {
  let box: Sandbox
  let host: Daemon

  const descriptorsIn = async (file: string): Promise<number[]> =>
    (await eventually(file, () => readFileSync(file, 'utf8')))
      .trim()
      .split('\n')
      .map(Number)
      .sort((a, b) => a - b)

  beforeAll(async () => {
    box = await sandbox()
    ;[host] = await webFleet(box, 1, () => ({ flags: ['--event-handler', `user=${list(join(box.dir, 'handler'))}`] }))
    const run = {
      command: `${list('$FLEET_DATA/program')}; exec sleep 600`,
      checks: [{ exec: list('$FLEET_DATA/check'), interval: '200ms', timeout: '10s' }],
      hooks: { drain: list('$FLEET_DATA/hook') },
    }
    for (const version of ['1', '2'])
      expectExit(await deploy(host, writeFiles(join(box.dir, 'app'), { version }), { name: 'app', run }), 0)
  })
  afterAll(() => box.close())

  it('a program inherits only its standard streams and descriptor 47, which identifies its run', async () => {
    expect(await descriptorsIn(join(host.dir, 'data/app/program'))).toEqual([0, 1, 2, 3, 47])
  })

  it.each(['check', 'hook'])('gives a %s only its standard streams', async kind => {
    expect(await descriptorsIn(join(host.dir, 'data/app', kind))).toEqual([0, 1, 2, 3])
  })

  it('gives an event handler only its standard streams', async () => {
    expectExit(await host.ctl('event', 'ping'), 0)
    expect(await descriptorsIn(join(box.dir, 'handler'))).toEqual([0, 1, 2, 3])
  })
})
