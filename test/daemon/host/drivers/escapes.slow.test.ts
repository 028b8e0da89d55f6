import { type ChildProcess, spawn } from 'node:child_process'
import { chmodSync, copyFileSync, openSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { findAccount } from '../../../../daemon/host/drivers/process/accounts.ts'
import { processInfo } from '../../../../daemon/host/drivers/process/process-table.ts'
import {
  createProgram,
  type Invocation,
  type Program,
  type ProgramSpec,
} from '../../../../daemon/host/drivers/process/program.ts'
import { seededRandom } from '../../../../protocol/index.ts'
import { lacks } from '../../../support/needs.ts'
import { freePort } from '../../../support/ports.ts'
import { eventually } from '../../../support/wait.ts'
import { ask, type Lab, lab, quiet, runningIn, textOf } from './support.ts'

const SERVER = '/bin/sh server.sh'
/**
 * Shell commands that detach a server from the program that started it. Each command leaves fleetd a different way to
 * trace the server to that program. The commands need bash, which can close file descriptors above 9.
 */
const ESCAPES = {
  setsid: `setsid ${SERVER} &`,
  'a double fork': `(setsid ${SERVER} &)`,
  nohup: `(nohup setsid ${SERVER} >/dev/null 2>&1 &)`,
  'env -i, with its output redirected': `(env -i setsid ${SERVER} >/dev/null 2>&1 &)`,
  'env -i, with other descriptors closed': `(env -i setsid ${SERVER} 47<&- &)`,
  'closing all descriptors': `(setsid ${SERVER} >/dev/null 2>&1 47<&- &)`,
  'a process group of its own, with no marker': `(set -m; env -i ${SERVER} >/dev/null 2>&1 47<&- &)`,
}

let place: Lab
let programs: Program[]
let bystanders: ChildProcess[]
let reasons: string[]

beforeEach(() => {
  place = lab()
  ;[programs, bystanders, reasons] = [[], [], []]
  writeFileSync(file('server.sh'), 'echo $$ >>pids; exec /bin/sleep 600')
})
afterEach(async () => {
  for (const program of programs) await program.stop(0)
  for (const child of bystanders) child.kill('SIGKILL')
  await place.close()
})

const file = (name: string): string => join(place.directory, name)
const isRunning = (pid: number): boolean => processInfo(pid)?.hasEnded === false
const pidIn = (name: string): Promise<number> =>
  eventually(`a pid in ${name}`, () => Number.parseInt(textOf(file(name)), 10) || undefined)

function open(): Program {
  const onChange = (): void => void reasons.push(program.state().reason)
  const init = { directory: place.directory, random: seededRandom(1), now: () => performance.now(), log: quiet }
  const program = createProgram({ ...init, onChange })
  programs.push(program)
  return program
}

const specOf = (script: string, more: Partial<Invocation> = {}): ProgramSpec => ({
  cwd: place.directory,
  stopTimeout: 500,
  invocation: async () => ({ command: ['/bin/bash', '-c', script], env: {}, ...more }),
})

async function start(script: string, more?: Partial<Invocation>): Promise<Program> {
  const program = open()
  await program.start(specOf(script, more))
  return program
}

describe.each(Object.entries(ESCAPES))('a process detached by %s', (name, line) => {
  const script = `${line}\nexec sleep 600`

  it('kills the detached process on stop', async () => {
    const program = await start(script)
    await pidIn('pids')
    await program.stop(20_000)
    expect(runningIn(place.directory)).toEqual([])
  })

  it('kills the detached process before restarting a crashed program', async () => {
    const program = await start(script)
    const server = await pidIn('pids')
    process.kill(program.state().pid!, 'SIGKILL')
    await eventually('the second run', () => program.state().run === 2 && program.state().state === 'running')
    expect(isRunning(server)).toBe(false)
  })

  it('a restarted daemon kills the detached process when it stops the program', async () => {
    const first = await start(script)
    await pidIn('pids')
    await first.release()
    await open().endLeftover(20_000)
    expect(runningIn(place.directory)).toEqual([])
  })

  // Skip the "no marker" case, where only the session id links the detached process to the program. Once the main
  // process is dead, an unrelated session may have reused that id.
  if (!name.includes('no marker'))
    it('kills the detached process when a restarted daemon finds the main process dead', async () => {
      const first = await start(script)
      const [server, leader] = [await pidIn('pids'), first.state().pid!]
      await first.release()
      process.kill(leader, 'SIGKILL')
      await eventually('the leader to end', () => !isRunning(leader))
      await open().adoptOrStart(specOf('exec sleep 600'), 20_000)
      expect(isRunning(server)).toBe(false)
    })
})

describe('process cleanup', () => {
  it('kills a child that has a cleared environment and its own session', async () => {
    const program = await start(`env -i setsid ${SERVER} >/dev/null 2>&1 47<&- & wait`)
    await pidIn('pids')
    await program.stop(20_000)
    expect(runningIn(place.directory)).toEqual([])
  })

  it.each(['stop', 'crash'])('after a %s, sends a detached process one SIGTERM and then SIGKILL', async how => {
    writeFileSync(file('server.sh'), 'trap "echo TERM >>signals" TERM; echo $$ >>pids; while :; do sleep 0.05; done')
    const program = await start(`test -e pids || setsid ${SERVER} &\nexec sleep 600`)
    const server = await pidIn('pids')
    if (how === 'stop') await program.stop(500)
    else process.kill(program.state().pid!, 'SIGKILL')
    await eventually('the server to be killed', () => !isRunning(server))
    expect(textOf(file('signals'))).toBe('TERM\n')
  })

  it("does not kill an operator's processes, another program or a container engine's helper", async () => {
    copyFileSync('/bin/sleep', file('aardvark-dns'))
    const program = await start('(setsid sh -c "echo \\$\\$ >helper; exec ./aardvark-dns 600" &); exec sleep 600')
    const helper = await pidIn('helper')
    await eventually('the helper', () => processInfo(helper)?.name === 'aardvark-dns')
    const { run } = JSON.parse(textOf(file('program.json')))
    const cwd = place.directory
    bystanders.push(
      spawn('tail', ['-f', 'app.log'], { cwd, detached: true, stdio: 'ignore' }),
      spawn('sleep', ['600'], { cwd, detached: true, stdio: ['ignore', openSync(file('app.log'), 'a'), 'ignore'] }),
      spawn('sleep', ['600'], { cwd, detached: true, stdio: 'ignore', env: { ...process.env, FLEET_RUN: 'other' } }),
      spawn('sleep', ['600'], { cwd, stdio: 'ignore', env: { ...process.env, FLEET_RUN: run } }),
    )
    await program.stop(20_000)
    expect(runningIn(cwd).sort()).toEqual([helper, ...bystanders.map(({ pid }) => pid)].sort())
  })
})

describe('real servers', () => {
  const nginx = (port: number, daemon: 'on' | 'off'): string => {
    const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path tmp;`)
    writeFileSync(
      file('nginx.conf'),
      `daemon ${daemon}; pid nginx.pid; error_log ${daemon === 'on' ? 'error.log' : '/dev/stderr notice'}; events {}
      http { access_log ${daemon === 'on' ? 'off' : '/dev/stdout'}; ${temporary.join(' ')}
        server { listen 127.0.0.1:${port}; return 200 hello; } }`,
    )
    return `exec /usr/sbin/nginx -p ${place.directory} -c nginx.conf -e stderr`
  }
  const expectForeground = async (program: Program): Promise<void> => {
    await eventually('the advice', () => reasons.some(reason => reason.includes('must stay in the foreground')))
    await program.stop(20_000)
    expect(runningIn(place.directory)).toEqual([])
  }

  it.skipIf(lacks('/usr/sbin/nginx'))(
    'stops a daemonized nginx and reports that it must stay in the foreground',
    async () => {
      await expectForeground(await start(nginx(await freePort(), 'on')))
    },
  )

  it.skipIf(lacks('/usr/bin/redis-server'))(
    'stops a daemonized Redis and reports that it must stay in the foreground',
    async () => {
      const options = `--port 0 --unixsocket redis.sock --daemonize yes --pidfile redis.pid --save ''`
      await expectForeground(await start(`redis-server ${options}; until test -s redis.pid; do sleep 0.02; done`))
    },
  )

  it.skipIf(lacks('root', '/usr/sbin/nginx'))(
    'lets nginx log to /dev/stdout when it runs as another user',
    async () => {
      const port = await freePort()
      chmodSync(place.directory, 0o777)
      await start(nginx(port, 'off'), { account: await findAccount('nobody') })
      await eventually('an answer', () => ask(port, '/page'), { seen: () => textOf(file('app.log')) })
      await eventually('the access log', () => readFileSync(file('app.log')).includes('GET /page'))
      expect(statSync(file('app.log')).mode & 0o007).toBe(0)
    },
  )
})
