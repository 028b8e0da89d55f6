// The process that copies an app's files. It uses blocking calls, and keeps the daemon's memory independent of the data.
// Its argument is a `CopyJob`. It answers each `PassRequest` on its standard input with `CopyReport`s.
import { writeFileSync, writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { KnownFiles } from './known-files.ts'
import type { CopyJob, CopyReport, PassRequest, PassResult } from './messages.ts'
import { Mirror } from './mirror.ts'
import { Pass } from './pass.ts'
import { finishRestored, formatNotes } from './restored.ts'
import { syncFileSystem } from './system-calls.ts'
import { errorCode, openDirectory, using } from './tree.ts'

const PROGRESS_EVERY_MS = 250
const NOTHING: PassResult = { files: 0, bytes: 0, changedBytes: 0, changing: null }

const report = (message: CopyReport): void => void writeSync(1, `${JSON.stringify(message)}\n`)

let pass: Pass | undefined
let [bytes, reportedAt] = [0, 0]

function advanceTo(next: number): void {
  bytes = next
  if (performance.now() - reportedAt < PROGRESS_EVERY_MS) return
  reportedAt = performance.now()
  report({ type: 'progress', bytes })
}
const advanceBy = (more: number): void => advanceTo(bytes + more)

async function mirror({ roots, to, memory, notes }: Extract<CopyJob, { type: 'mirror' }>): Promise<void> {
  const [sink, known] = [new Mirror(to, advanceBy), new KnownFiles(memory)]
  for await (const line of createInterface({ input: process.stdin })) {
    bytes = 0
    const { stillSince, isDurable } = JSON.parse(line) as PassRequest
    pass = new Pass(sink, known, stillSince, advanceTo)
    const result = pass.run(roots)
    if (notes !== undefined) writeFileSync(notes, formatNotes(pass.notes))
    if (isDurable) using(openDirectory(to.path), syncFileSystem)
    report({ type: 'done', result })
  }
}

async function run(job: CopyJob): Promise<void> {
  if (job.type === 'mirror') return mirror(job)
  finishRestored(job)
  using(openDirectory(job.path), syncFileSystem)
  report({ type: 'done', result: NOTHING })
}

await run(JSON.parse(process.argv[2]!)).catch((error: Error) => {
  // Node's message ends with a path below /proc, which would tell the operator nothing.
  const cause = error.message.replace(/, \w+ '\/proc\/.*/s, '')
  const message = pass === undefined ? cause : `${pass.path.toString().slice(-256)}: ${cause}`
  report({ type: 'failed', code: errorCode(error), message })
  process.exit(1)
})
