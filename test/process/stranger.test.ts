import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

// A non-member runs fleetd on the same LAN, at the most verbose log level. The tests search that daemon's log and data
// directory for data that only members may know.

let ours: Sandbox
let theirs: Sandbox
let fleet: Daemon[]

beforeAll(async () => {
  ours = await sandbox()
  theirs = await sandbox()
  fleet = await ours.fleet(3, index => ({
    mdns: true,
    name: `secretname${index}`,
    group: 'secretgroup',
    zone: 'secretzone',
  }))
})
afterAll(async () => {
  await ours?.close()
  await theirs?.close()
})

const members = async (daemon: Daemon): Promise<string[]> =>
  (await daemon.json<{ members: { name: string }[] }>('members')).members.map(member => member.name).sort()

const knows = (daemon: Daemon): string => daemon.log() + files(daemon.dir)
/** Concatenates all files in a directory. Starts over if a file is renamed during the read. */
const files = (dir: string): string => {
  try {
    return readdirSync(dir, { recursive: true, encoding: 'utf8' })
      .map(name => join(dir, name))
      .filter(path => statSync(path).isFile())
      .map(path => readFileSync(path, 'latin1'))
      .join('\n')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return files(dir)
    throw error
  }
}

const SECRETS = ['secretname', 'secretgroup', 'secretzone']

test('a daemon of another fleet that dials every member learns no fleet data and is not listed', async () => {
  const foreigner = await theirs.start({
    name: 'foreigner',
    init: true,
    mdns: true,
    join: fleet.map(daemon => `127.0.0.1:${daemon.port}`),
    flags: ['--log-level', 'trace'],
  })
  await eventually('the foreigner to have been turned away', () =>
    /stranger|turned away|not admitted|refused/i.test(foreigner.log()),
  )
  expect(await members(foreigner)).toEqual(['foreigner'])
  for (const daemon of fleet) expect(await members(daemon)).toEqual(['secretname0', 'secretname1', 'secretname2'])
  for (const secret of SECRETS) expect(knows(foreigner)).not.toContain(secret)
  for (const daemon of fleet) expect(knows(daemon)).not.toContain('foreigner')
})

test('a daemon without a certificate learns no fleet data and is not listed', async () => {
  const stray = await theirs.start({
    name: 'stray',
    mdns: true,
    join: [`127.0.0.1:${fleet[0]!.port}`],
    flags: ['--log-level', 'trace'],
  })
  const listed = await stray.ctl('--format', 'json', 'members')
  for (const secret of SECRETS) expect(listed.stdout + listed.stderr).not.toContain(secret)
  for (const secret of SECRETS) expect(knows(stray)).not.toContain(secret)
  for (const daemon of fleet) expect(await members(daemon)).toEqual(['secretname0', 'secretname1', 'secretname2'])
})

test('positive control: a real member knows all the fleet data that outsiders must not learn', async () => {
  const member = fleet[1]!
  const told = knows(member) + (await member.ctl('--format', 'json', 'members')).stdout
  for (const secret of SECRETS) expect(told).toContain(secret)
})
