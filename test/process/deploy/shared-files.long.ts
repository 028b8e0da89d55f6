import { appendFileSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { deploy, expectExit, webFleet, writeFiles } from './fleet.ts'

const RUN = { command: 'echo written >> var/log; exec sleep 600', writable: ['var'] }

test.skipIf(lacks('root'))(
  'writing to a file that two releases share does not corrupt the release kept for rollback',
  async () => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    const [host] = await webFleet(box, 1)
    const source = writeFiles(join(box.dir, 'shop'), { 'lib/same': 'same', 'var/log': '' })
    const release = async (version: string) => {
      writeFiles(source, { version })
      expectExit(await deploy(host, source, { name: 'shop', run: RUN }, '--version', version), 0)
    }
    const layer = join(host.dir, 'layers/shop')
    const inSlot = (which: 'current' | 'previous', path: string): string =>
      join(layer, 'slots', JSON.parse(readFileSync(join(layer, 'slots.json'), 'utf8'))[which], path)
    const text = (which: 'current' | 'previous', path: string): string => readFileSync(inSlot(which, path), 'utf8')

    await release('v1')
    await release('v2')
    expect(statSync(inSlot('current', 'lib/same')).ino).toBe(statSync(inSlot('previous', 'lib/same')).ino)
    expect([text('previous', 'var/log'), text('current', 'var/log')]).toEqual(['written\n', 'written\n'])

    // Root can write to the read-only file without starting a hotfix.
    appendFileSync(inSlot('current', 'lib/same'), ', edited')
    expectExit(await host.ctl('rollback', 'shop'), 0)
    expect([text('current', 'version'), text('current', 'lib/same')]).toEqual(['v1', 'same'])

    await release('v3')
    expect(statSync(inSlot('current', 'lib/same')).nlink).toBe(2)
    expectExit(await host.ctl('hotfix', 'start', 'n0', '--layer', 'shop', '--ttl', '1h', '--reason', 'test'), 0)
    appendFileSync(inSlot('current', 'lib/same'), ', fixed')
    expect([text('previous', 'lib/same'), text('current', 'lib/same')]).toEqual(['same', 'same, fixed'])
  },
)
