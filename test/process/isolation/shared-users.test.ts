import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, untilAlive, writeFiles } from '../deploy/fleet.ts'

// Apps run on n1, and fleetctl talks to n0, which is in another group. The tests run in order.

describe.skipIf(lacks('root'))('apps that share a user under a root daemon', () => {
  let box: Sandbox
  let admin: Daemon

  async function deployApp(name: string, run: object, ...flags: string[]): Promise<CtlResult> {
    const directory = writeFiles(join(box.dir, name), { 'index.html': name })
    const file = { name, group: 'web', run: { command: ['sleep', '3600'], ...run } }
    const result = await deploy(admin, directory, file, ...flags)
    expectExit(result, 0)
    return result
  }

  const doctorSays = (text: RegExp): Promise<string> => {
    let printed = ''
    const probe = async (): Promise<string | false> => {
      printed = (await admin.ctl('doctor')).stdout.replaceAll(/\s+/g, ' ')
      return text.test(printed) && printed
    }
    return eventually(`doctor to print ${text}`, probe, { seconds: 15, seen: () => printed })
  }

  beforeAll(async () => {
    box = await sandbox()
    const layers = { cron: { driver: 'process', command: ['sleep', '3600'], user: 'daemon' } }
    admin = (await box.fleet(2, at => (at === 0 ? { group: 'ops' } : { group: 'web', layers })))[0]!
    await untilAlive(admin, 2)
    const value = join(writeFiles(join(box.dir, 'values'), { value: 'correct horse' }), 'value')
    for (const name of ['SHOP_KEY', 'BLOG_KEY'])
      expectExit(
        await admin.ctl('secret', 'set', name, '--group', 'web', '--from-file', value, '--allow-host', 'n1'),
        0,
      )
    await admin.json('image', 'build', join(box.dir, 'values'), '--name', 'cron', '--version', '1')
    const rollout = ['--group', 'web', '--layer', 'cron', '--image', 'cron:1', '--min-healthy', '100ms']
    expectExit(await admin.ctl('rollout', 'start', ...rollout), 0)
    expect((await deployApp('shop', { secrets: ['SHOP_KEY'] })).stderr).not.toContain('same user')
  })
  afterAll(() => box?.close())

  test.each([
    [
      'an app without secrets',
      {},
      /n1: blog and shop run as the same user, nobody, so blog can read the secrets of shop/,
    ],
    ['the same uid under another name', { user: '65534:daemon' }, /blog and shop run as the same user/],
    ['a configured layer', { user: 'daemon', secrets: ['BLOG_KEY'] }, /daemon, so cron can read the secrets of blog/],
  ])('deploy --dry-run warns about a shared user that exposes secrets: %s', async (_title, run, warning) => {
    expect((await deployApp('blog', run, '--dry-run')).stderr).toMatch(warning)
  })

  test.each([
    ['another version of the same app', 'shop', { secrets: ['SHOP_KEY'], env: { NEW: '1' } }],
    ['a shared user without secrets', 'blog', { user: 'daemon' }],
  ])('deploy does not warn about %s', async (_title, name, run) => {
    expect((await deployApp(name, run, '--dry-run')).stderr).not.toContain('same user')
  })

  test('deploy and doctor warn when two apps with secrets share a user, and give the remedy', async () => {
    const { stderr } = await deployApp('blog', { secrets: ['BLOG_KEY'] })
    expect(stderr).toMatch(
      /warning: n1: blog and shop run as the same user, nobody, so they can read each other's secrets.*run\.user/,
    )
    const printed = await doctorSays(/warning isolation: on n1, blog and shop run as the same user, nobody.*run\.user/)
    expect(printed).not.toContain('ok isolation')
  })

  test('stops warning about a shared user once each app has its own', async () => {
    expect((await deployApp('blog', { secrets: ['BLOG_KEY'], user: '60001' })).stderr).not.toContain('same user')
    await doctorSays(/ok isolation: .*no app with secrets shares its user/)
  })
})
