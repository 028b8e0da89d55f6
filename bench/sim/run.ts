// A child process that runs one experiment at one fleet size, and prints its results, run time and peak memory.
import { cpus } from 'node:os'
import { EXPERIMENTS } from './experiments.ts'

const [name, nodes] = [process.argv[2]!, Number(process.argv[3])]
const began = performance.now()
const figures = EXPERIMENTS[name]!.run(nodes)
process.stdout.write(
  `${JSON.stringify({
    experiment: name,
    nodes,
    figures,
    seconds: (performance.now() - began) / 1_000,
    cpuSeconds: (process.cpuUsage().user + process.cpuUsage().system) / 1e6,
    // Linux counts in KiB.
    peakBytes: process.resourceUsage().maxRSS * 1_024,
    processor: cpus()[0]?.model,
    node: process.version,
  })}\n`,
)
