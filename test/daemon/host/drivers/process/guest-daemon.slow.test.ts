import { execFile } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { processInfo } from '../../../../../daemon/host/drivers/process/process-table.ts'
import { createProgram, type Program, type ProgramSpec } from '../../../../../daemon/host/drivers/process/program.ts'
import { seededRandom } from '../../../../../protocol/index.ts'
import { ability, lacks } from '../../../../support/needs.ts'
import { bundleScript } from '../../../../support/script.ts'
import { eventually } from '../../../../support/wait.ts'
import { type Lab, lab, quiet, textOf } from '../support.ts'

const UNSHARE = ability('user and mount namespaces', 'unshare -rm true')
const SCRIPT = 'echo started; echo $$ >pid; cd work; exec sleep 600'
const SLOT = 'slots/a'

describe.skipIf(lacks(UNSHARE))('a host whose container runs another daemon with the same data path', () => {
  let place: Lab
  let host: string
  let guest: string
  let program: Program
  let spec: ProgramSpec

  const open = () =>
    createProgram({
      directory: host,
      random: seededRandom(1),
      now: () => performance.now(),
      log: quiet,
      onChange: () => {},
    })
  const pidIn = (directory: string) =>
    eventually('the pid file', () => Number.parseInt(textOf(join(directory, SLOT, 'pid')), 10) || undefined)
  const pids = async () => (await program.processes()).map(({ pid }) => pid)

  async function startGuest() {
    const mount = ['sh', '-c', 'mount --bind "$1" "$2" && shift 2 && exec "$@"', 'sh', guest, host]
    const daemon = [process.execPath, await bundleScript(join(import.meta.dirname, 'guest-child.ts'))]
    await promisify(execFile)('unshare', ['-rm', ...mount, ...daemon, host, spec.cwd, SCRIPT])
    return pidIn(guest)
  }

  beforeEach(() => {
    place = lab()
    host = join(place.directory, 'host')
    guest = join(place.directory, 'guest')
    for (const directory of [host, guest]) mkdirSync(join(directory, SLOT, 'work'), { recursive: true })
    const invocation = async () => ({ command: ['sh', '-c', SCRIPT], env: {} })
    spec = { cwd: join(host, SLOT), stopTimeout: 500, invocation }
    program = open()
  })
  afterEach(async () => {
    await program.stop(0)
    await place.close()
  })

  it("stops its own program and leaves the container's running", async () => {
    await program.start(spec)
    const [own, other] = [await pidIn(host), await startGuest()]
    await program.stop(500)
    expect([own, other].filter(pid => processInfo(pid)?.hasEnded === false)).toEqual([other])
  })

  it("starts its own program instead of adopting the container's", async () => {
    const other = await startGuest()
    await program.adoptOrStart(spec, 500)
    expect(await pids()).not.toContain(other)
    expect(await pids()).toContain(await pidIn(host))
  })

  it("logs its program's output although the container already has a log writer", async () => {
    await startGuest()
    await program.start(spec)
    await pidIn(host)
    await program.stop(500)
    expect(await program.output(100)).toContain('started')
  })

  it('adopts its own unrecorded program, even if the working directory was deleted', async () => {
    await startGuest()
    await program.start(spec)
    const own = await pidIn(host)
    await eventually('the program to change directory', () => processInfo(own)?.name === 'sleep')
    await program.release()
    for (const path of ['program.json', `${SLOT}/work`]) rmSync(join(host, path), { recursive: true })
    program = open()
    await program.adoptOrStart(spec, 500)
    expect(await pids()).toEqual([own])
  })
})
