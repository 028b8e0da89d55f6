import { headOf, type SourceEntry } from './entry.ts'
import type { Warnings } from './warnings.ts'

const SHEBANG_BYTES = 1024
const LINK = 'an absolute symbolic link into the source directory will not resolve on a host; make it relative'
const SCRIPT =
  'the #! line names an interpreter in the source directory, which will not exist on a host; ' +
  'start the script through the interpreter, as in "venv/bin/python -m MODULE"'

/** Warns about links and scripts that work only on the build machine. `roots` lists the source directory's paths. */
export function warnOfReferences(entries: readonly SourceEntry[], roots: readonly string[], warnings: Warnings): void {
  for (const entry of entries) {
    if (entry.type === 'symlink' && roots.some(root => `${entry.target}/`.startsWith(`${root}/`)))
      warnings.add(LINK, entry.path)
    if (entry.type !== 'file' || (entry.mode & 0o100) === 0) continue
    const interpreter = interpreterOf(headOf(entry, SHEBANG_BYTES).toString())
    if (roots.some(root => ['!', ' ', '"', "'"].some(before => interpreter.includes(`${before}${root}/`))))
      warnings.add(SCRIPT, entry.path)
  }
}

/** Returns a script's #! line, plus the second line if pip moved a long or space-containing interpreter path there. */
function interpreterOf(head: string): string {
  const [first = '', second = ''] = head.split('\n', 2)
  if (!first.startsWith('#!')) return ''
  return second.startsWith("'''exec'") ? `${first} ${second}` : first
}
