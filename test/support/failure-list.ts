import { appendFileSync } from 'node:fs'
import type { Reporter } from 'vitest/node'

const MAX_MESSAGE = 400

/**
 * A vitest reporter that appends each failure to a file, so that `.ci/run` can list all failures at the end of its long
 * output.
 */
export function failureList(file: string): Reporter {
  function record(where: string, [error]: readonly { readonly message: string }[] = []): void {
    if (error !== undefined)
      appendFileSync(file, `${where}\n    ${error.message.replace(/\s+/g, ' ').slice(0, MAX_MESSAGE)}\n`)
  }
  return {
    onTestCaseResult: test => record(`${test.module.relativeModuleId} > ${test.fullName}`, test.result().errors),
    onTestSuiteResult: suite => record(`${suite.module.relativeModuleId} > ${suite.fullName}`, suite.errors()),
    onTestModuleEnd: module => record(module.relativeModuleId, module.errors()),
    onTestRunEnd: (_modules, unhandled) => record('unhandled error', unhandled),
  }
}
