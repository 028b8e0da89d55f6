// A child process that opens a data directory, prints the result, and holds the directory's lock until the process is
// killed or stdin closes.
import { openDataDir } from '../../../../daemon/base/state/index.ts'

const [path] = process.argv.slice(2)
try {
  const dir = await openDataDir(path!)
  process.stdout.write(`${JSON.stringify({ pid: process.pid, epoch: dir.epoch, node: dir.key.publicKey })}\n`)
  process.stdin.once('end', () => void dir.close()).resume()
} catch (error) {
  process.stdout.write(`${JSON.stringify({ error: (error as Error).message })}\n`)
  process.exitCode = 1
}
