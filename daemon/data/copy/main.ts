// The process that copies an app's files. It uses blocking calls, and keeps the daemon's memory independent of the data.
// Its argument is a `CopyJob`. It answers each `PassRequest` on its standard input with `CopyReport`s.
import { writeFileSync, writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { KnownFiles } from './known-files.ts'
import type { CopyJob, CopyReport, PassRequest, PassResult, Roots } from './messages.ts'
import { Mirror } from './mirror.ts'
import { Pass } from './pass.ts'
import { finishRestored, formatNotes } from './restored.ts'
import { syncFileSystem } from './system-calls.ts'
import { errorCode, openDirectory, type Sink, using } from './tree.ts'

const PEER = 3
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

/** Makes a pass for each request. `finish` completes the copy. */
async function serve(
  roots: Roots,
  sink: Sink,
  known: KnownFiles,
  finish: (pass: Pass, request: PassRequest) => void,
): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    bytes = 0
    const request = JSON.parse(line) as PassRequest
    pass = new Pass(sink, known, request.stillSince, advanceTo)
    const result = pass.run(roots)
    finish(pass, request)
    report({ type: 'done', result })
  }
}

async function run(job: CopyJob): Promise<void> {
  const done = (): void => report({ type: 'done', result: NOTHING })
  switch (job.type) {
    case 'mirror':
      return serve(job.roots, new Mirror(job.to, advanceBy), new KnownFiles(job.memory), ({ notes }, { isDurable }) => {
        if (job.notes !== undefined) writeFileSync(job.notes, formatNotes(notes))
        if (isDurable) using(openDirectory(job.to.path), syncFileSystem)
      })
    case 'send': {
      const sender = new (await import('./remote.ts')).Sender(PEER, advanceBy)
      return serve(job.roots, sender, new KnownFiles(undefined), () => sender.end())
    }
    case 'receive':
      return (await import('./remote.ts')).receive(PEER, job.to, advanceBy, done)
    case 'finish':
      finishRestored(job)
      using(openDirectory(job.path), syncFileSystem)
      return done()
  }
}

await run(JSON.parse(process.argv[2]!)).catch((error: Error) => {
  // Node's message ends with a path below /proc, which would tell the operator nothing.
  const cause = error.message.replace(/, \w+ '\/proc\/.*/s, '')
  const message = `${pass?.path.toString().slice(-256) ?? 'the data'}: ${cause}`
  report({ type: 'failed', code: errorCode(error), message })
  process.exit(1)
})
