// Runs shell commands in a VM by sending them to the guest's test-shell (see overlay/usr/local/sbin/test-shell).
// Commands travel over a virtio port, so the guest needs no network.
import { once } from 'node:events'
import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { eventually } from '../support/wait.ts'

const PING_TIMEOUT_MS = 3_000

export interface GuestResult {
  readonly code: number
  /** Standard output and standard error together. */
  readonly output: string
}

export interface GuestShell {
  /** Waits until the guest has booted, and runs the command once. Rejects if the guest reboots meanwhile. */
  attempt(command: string, seconds: number): Promise<GuestResult>
  close(): void
}

export const guestShellArguments = (socket: string): string[] => [
  ...['-chardev', `socket,id=shell,path=${socket},server=on,wait=off`],
  ...['-device', 'virtio-serial-pci', '-device', 'virtserialport,chardev=shell,name=test-shell'],
]

export async function connectGuestShell(path: string): Promise<GuestShell> {
  const socket = connect(path)
  await once(socket, 'connect')
  const pending = new Map<string, (result: GuestResult | Error) => void>()
  let requests = 0

  const failAll = (cause: string): void => {
    for (const settle of pending.values()) settle(new Error(cause))
  }
  socket.on('close', () => failAll('qemu ended'))
  createInterface({ input: socket })
    .on('error', error => failAll(error.message))
    .on('line', line => {
      const [id = '', code, output = ''] = line.split(' ')
      if (id === 'started') failAll('the guest rebooted')
      else pending.get(id)?.({ code: Number(code), output: Buffer.from(output, 'base64').toString() })
    })

  const send = (command: string, timeoutMs: number): Promise<GuestResult> =>
    new Promise((resolve, reject) => {
      const id = `r${requests++}`
      const settle = (result: GuestResult | Error): void => {
        clearTimeout(timer)
        pending.delete(id)
        if (result instanceof Error) reject(new Error(`cannot run "${command}" in the guest: ${result.message}`))
        else resolve(result)
      }
      const timer = setTimeout(() => settle(new Error(`no answer in ${timeoutMs} ms`)), timeoutMs)
      pending.set(id, settle)
      socket.write(`${id} ${Buffer.from(command).toString('base64')}\n`)
    })

  return {
    async attempt(command, seconds) {
      // Wait until the shell responds, because a command sent during boot may be lost or run much later.
      await eventually('the shell in the guest', () => send('true', PING_TIMEOUT_MS), { seconds })
      return send(command, seconds * 1000)
    },
    close: () => void socket.destroy(),
  }
}
