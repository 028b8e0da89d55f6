import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, realpathSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { ROOT } from '../../packaging/project.ts'
import { copyCheckout } from '../support/checkout.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { freePort } from '../support/ports.ts'
import { writeFiles } from './deploy/fleet.ts'

describe('a build in a checkout whose daemon is running', () => {
  let box: Sandbox
  let daemon: Daemon
  let web: string
  let daemonsBuild: string

  const inCheckout = (path: string): string => join(box.dir, 'checkout', path)
  const build = () => promisify(execFile)(process.execPath, ['build.mjs'], { cwd: inCheckout('.') })
  const current = (): string => realpathSync(inCheckout('dist'))

  beforeAll(async () => {
    box = await sandbox()
    copyCheckout(inCheckout('.'))
    symlinkSync(join(ROOT, 'node_modules'), inCheckout('node_modules'))
    await build()
    daemonsBuild = current()
    web = `127.0.0.1:${await freePort()}`
    daemon = await box.start({ name: 'n0', init: true, program: inCheckout('dist/fleetd.js'), flags: ['--web', web] })
  })
  afterAll(() => box?.close())

  test('never leaves dist/ incomplete', async () => {
    const files = readdirSync(inCheckout('dist'), { recursive: true, encoding: 'utf8' })
    writeFileSync(inCheckout('daemon/api/web/page/icon.svg'), 'the second build')
    writeFileSync(inCheckout('rollout/images/build.job.ts'), "export const run = () => Promise.reject('second build')")
    const missed = new Set<string>()
    const watch = setInterval(() => {
      for (const file of files) if (!existsSync(inCheckout(`dist/${file}`))) missed.add(file)
    }, 10)
    await build().finally(() => clearInterval(watch))
    expect([...missed]).toEqual([])
    expect(readFileSync(inCheckout('dist/page/icon.svg'), 'utf8')).toBe('the second build')
  })

  test('a rebuild does not change the worker scripts or web UI of a running daemon', async () => {
    const app = writeFiles(join(box.dir, 'app'), { version: '1' })
    expect(await daemon.ctl('image', 'build', app, '--name', 'app', '--version', '1')).toMatchObject({ code: 0 })
    expect(await (await fetch(`http://${web}/icon.svg`)).text()).toContain('<svg')
  })

  test('deletes the builds that were replaced long ago and that no daemon uses', async () => {
    const unused = current()
    const age = (path: string): void => utimesSync(path, 0, 0)
    age(unused)
    await build()
    expect(existsSync(unused), 'fleetctl may still run from a build that was just replaced').toBe(true)
    for (const path of [daemonsBuild, unused]) age(path)
    await build()
    expect([daemonsBuild, unused].filter(existsSync)).toEqual([daemonsBuild])
  })

  test('a failed build changes nothing', async () => {
    const contents = () => [current(), readdirSync(inCheckout('.')), readdirSync(inCheckout('dist'))]
    const before = contents()
    writeFileSync(inCheckout('cli/main.ts'), 'a syntax error')
    await expect(build()).rejects.toThrow('cli/main.ts')
    expect(contents()).toEqual(before)
  })
})
