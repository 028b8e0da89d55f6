const COMPLAINT = /MaxListenersExceededWarning|unhandled promise rejection|network event handler failed/
/** A stack frame that Node prints after a warning. */
const FRAME = /^\s+at /
const MAX_LINES = 12

/** The errors in a daemon's log that no injected fault explains, with their stack traces. */
export function complaintsIn(log: string): string[] {
  const lines = log.split('\n')
  return lines.flatMap((line, index) => {
    if (!COMPLAINT.test(line)) return []
    const stack: string[] = []
    for (const next of lines.slice(index + 1, index + MAX_LINES)) {
      if (!FRAME.test(next)) break
      stack.push(next)
    }
    return [[line.slice(0, 400), ...stack].join('\n')]
  })
}
