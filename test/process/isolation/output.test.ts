import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks, MOUNTS } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'

const FILE_LIMIT = 16 * 1024 * 1024
/** The number of lines that FLOOD prints. Each is 1 KiB and starts with its line number, for 200 MiB in total. */
const LINES = 200 * 1024
const FLOOD = `awk 'BEGIN { for (i = 1; i <= ${LINES}; i++) printf "%-1023d\\n", i }'`
/** A program that polls for the file $FLEET_DATA/script, and runs and deletes that file whenever it appears. */
const PROGRAM = 'cd $FLEET_DATA; while :; do if [ -e script ]; then sh script; rm script; fi; sleep 0.05; done'

describe.skipIf(lacks(...MOUNTS, 'awk'))("the output of a root daemon's program", () => {
  let box: Sandbox
  let host: Daemon

  const start = async (name: string): Promise<void> =>
    expectExit(await deploy(host, writeFiles(join(box.dir, name), {}), { name, run: { command: PROGRAM } }), 0)

  /** Runs a shell script inside the app, and returns the largest log file size observed while the script ran. */
  async function runInApp(app: string, script: string): Promise<number> {
    const file = join(host.dir, 'data', app, 'script')
    const sizeOf = (name: string): number =>
      statSync(join(host.dir, 'layers', app, name), { throwIfNoEntry: false })?.size ?? 0
    let largest = 0
    writeFileSync(`${file}.new`, script)
    renameSync(`${file}.new`, file)
    const hasEnded = (): boolean => {
      largest = Math.max(largest, sizeOf('app.log'), sizeOf('app.log.1'))
      return !existsSync(file)
    }
    await eventually('the script to end', hasEnded, { seconds: 90, everyMs: 2 })
    return largest
  }

  const untilShown = (app: string, text: string) =>
    eventually(text, async () => (await host.ctl('logs', app, '--tail', '1')).stdout.includes(text))

  beforeAll(async () => {
    box = await sandbox()
    ;[host] = await webFleet(box, 1)
  })
  afterAll(() => box.close())

  it.each(['runs', 'is down'])('caps the log size while the daemon %s, and counts dropped lines', async state => {
    const app = state.replace(' ', '-')
    await start(app)
    if (state === 'is down') host.kill('SIGKILL')
    const largest = await runInApp(app, FLOOD)
    if (state === 'is down') host = await host.restart()
    expect(largest).toBeLessThanOrEqual(FILE_LIMIT)

    await untilShown(app, `| ${LINES} `)
    const { stdout, stderr } = await host.ctl('logs', app)
    const numbers = stdout.match(/(?<=^n0 \| )\d+/gm)!.map(Number)
    const lost = LINES - numbers.length
    expect(stderr).toBe(`fleetctl: logs: n0: ${lost} lines were dropped by log rotation\n`)
    expect(numbers.every((number, index) => number === lost + index + 1)).toBe(true)
  })

  it('a program cannot grow or erase its log by accessing the log file directly', async () => {
    await start('direct')
    const log = join(host.dir, 'layers/direct/app.log')
    const script = `echo first; head -c 20M /dev/zero >>${log}; truncate -s 1G /dev/stdout; echo last >/dev/stderr`
    expect(await runInApp('direct', script)).toBeLessThan(1024)
    await untilShown('direct', 'last')
    expect((await host.ctl('logs', 'direct')).stdout).toMatch(/^n0 \| first\n/)
  })

  it('counts output as dropped while the disk is full, and keeps the program running', async () => {
    const layer = join(host.dir, 'layers/full')
    mkdirSync(layer, { mode: 0o755 })
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m,mode=755', 'tmpfs', layer])
    try {
      await start('full')
      await runInApp('full', 'echo before')
      await untilShown('full', 'before')
      expect(() => writeFileSync(join(layer, 'filler'), Buffer.alloc(1024 * 1024))).toThrow('ENOSPC')
      await runInApp('full', `awk 'BEGIN { for (i = 0; i < 1000; i++) printf "%8191s\\n", "x" }'`)
      const notice = 'n0: 1000 lines could not be written; the disk is full or read-only'
      await eventually('the notice', async () => (await host.ctl('logs', 'full')).stderr.includes(notice))

      rmSync(join(layer, 'filler'))
      await runInApp('full', 'echo after')
      await untilShown('full', 'after')
      expect(await host.ctl('logs', 'full')).toMatchObject({
        stdout:
          'n0 | before\nn0 | fleetd: 1000 lines were lost here, because the log could not be written\nn0 | after\n',
        stderr: '',
      })
    } finally {
      execFileSync('umount', ['--lazy', layer])
    }
  })
})
