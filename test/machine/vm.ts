import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, openSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import type { Host } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { connectGuestShell, type GuestResult, guestShellArguments } from './guest.ts'
import { EXAMPLE } from './systems.ts'

/** The timeout for a VM boot. A boot normally takes about a minute on a dedicated CPU core. */
export const BOOT_SECONDS = 400

export interface Vm {
  readonly name: string
  /** The VM's directory, which contains disk.img. */
  readonly dir: string
  /** Returns the serial console output of all boots so far, which includes the kernel, systemd and fleetd logs. */
  console(): string
  /** Waits for `text` to appear on the console, ignoring the first `after` characters of output. */
  prints(text: string | RegExp, options?: { after?: number; seconds?: number }): Promise<void>
  /** Returns the root partition of each boot so far, such as `['root-a', 'root-b']`. */
  boots(): string[]
  /**
   * Waits for the guest to boot, runs a shell command as root, and returns the trimmed output. Rejects if the command
   * fails.
   */
  run(command: string, seconds?: number): Promise<string>
  attempt(command: string, seconds?: number): Promise<GuestResult>
  /** Hard-resets the VM. Data that the guest has not written to its disk is lost. */
  reset(): Promise<void>
  /** Sends a command to qemu's monitor, such as `stop`, `cont` or `set_link net off`. */
  monitor(command: string): Promise<void>
  /** Ends qemu. */
  close(): Promise<void>
}

export interface VmSpec {
  readonly name: string
  readonly disk: string
  readonly invite: string
  /** The directory in which the VM's own directory is created. */
  readonly parent: string
  readonly consoleFile: string
  /** Extra options for examples/machine/run. */
  readonly options: readonly string[]
  readonly memoryMib?: number | undefined
}

/** Starts a VM with examples/machine/run, and resolves as soon as qemu is up. */
export async function startVm(host: Host, spec: VmSpec): Promise<Vm> {
  const { name, disk, invite, parent, consoleFile, options, memoryMib } = spec
  const dir = join(parent, name)
  mkdirSync(parent, { recursive: true })
  const log = openSync(consoleFile, 'w')
  const [program = '', ...args] = [
    ...[...host.within, join(EXAMPLE, 'run'), '--dir', parent, ...options, name, disk, invite],
    ...['--', ...guestShellArguments('shell.sock')],
  ]
  const env = { ...process.env, ACCEL: 'tcg', ...(memoryMib !== undefined && { MEMORY: `${memoryMib}` }) }
  const qemu = spawn(program, args, { stdio: ['ignore', log, log], env })
  const exited = once(qemu, 'exit')
  const text = (): string => readFileSync(consoleFile, 'utf8')
  const seen = (): string => text().slice(-3000)

  const shell = await eventually(
    `qemu to start ${name}`,
    async () => qemu.exitCode !== null || (await connectGuestShell(join(dir, 'shell.sock'))),
    { seconds: 120, seen },
  )
  if (shell === true) throw new Error(`run exited with ${qemu.exitCode}: ${seen()}`)

  const vm: Vm = {
    name,
    dir,
    console: text,
    async prints(wanted, { after = 0, seconds = BOOT_SECONDS } = {}) {
      const isIn = (part: string) => (typeof wanted === 'string' ? part.includes(wanted) : wanted.test(part))
      await eventually(`${name} to print ${wanted}`, () => isIn(text().slice(after)), { seconds, everyMs: 200, seen })
    },
    boots: () => bootsIn(text()),
    attempt: (command, seconds = BOOT_SECONDS) => shell.attempt(command, seconds),
    async run(command, seconds) {
      const { code, output } = await vm.attempt(command, seconds)
      if (code !== 0) throw new Error(`"${command}" exited with ${code} on ${name}: ${output}`)
      return output.trim()
    },
    reset: () => vm.monitor('system_reset'),
    monitor: command => sendToMonitor(join(dir, 'monitor.sock'), command),
    async close() {
      shell.close()
      qemu.kill('SIGKILL')
      await exited
    },
  }
  return vm
}

export const bootsIn = (consoleText: string): string[] =>
  [...consoleText.matchAll(/\] Command line:.*?\broot=(?:PARTLABEL=)?(\S+)/g)].map(match => match[1]!)

export async function sendToMonitor(path: string, command: string): Promise<void> {
  const socket = connect(path)
  socket.write(`${command}\n`)
  let text = ''
  // Wait for the second prompt: the monitor prints one on connect and another when the command is done.
  for await (const chunk of socket) {
    text += chunk
    if (text.split('(qemu) ').length > 2) return
  }
}
