// Nomad's configuration and job. Whatever is not set here has Nomad's default.
import { agentConfig, CLIENT_OPTIONS } from './confinement.ts'
import { appCommand, type Setting } from './setting.ts'

export const SERVER_URL = 'http://127.0.0.1:4646'
const SERVER_RPC = '127.0.0.1:4647'
const FIRST_CLIENT_PORT = 5_000
const FIRST_APP_PORT = 20_000
const APP_PORTS_PER_CLIENT = 100

const common = (name: string, consulMock: string): string => `
name = "${name}"
bind_addr = "127.0.0.1"
advertise {
  http = "127.0.0.1"
  rpc = "127.0.0.1"
  serf = "127.0.0.1"
}
${agentConfig(consulMock)}`

export const serverConfig = (consulMock: string): string => `${common('server', consulMock)}
server {
  enabled = true
  bootstrap_expect = 1
}
`

export const clientConfig = (consulMock: string, index: number): string => `${common(`client-${index}`, consulMock)}
ports {
  http = ${FIRST_CLIENT_PORT + index}
}
client {
  enabled = true
  servers = ["${SERVER_RPC}"]
  network_interface = "lo"
  # A virtual machine may not tell its processor's speed.
  cpu_total_compute = 4000
  min_dynamic_port = ${FIRST_APP_PORT + index * APP_PORTS_PER_CLIENT}
  max_dynamic_port = ${FIRST_APP_PORT + (index + 1) * APP_PORTS_PER_CLIENT - 1}
  options = {
${Object.entries(CLIENT_OPTIONS)
  .map(([name, value]) => `    "${name}" = "${value}"`)
  .join('\n')}
  }
}
plugin "raw_exec" {
  config {
    enabled = true
  }
}
`

/** Returns a Nomad job that runs one instance per client. Each instance downloads the app from `artifactUrl`. */
export function jobFile(cgroups: string, setting: Setting, artifactUrl: string): string {
  const [command, ...args] = appCommand(cgroups, 'local/server.js')
  return `
job "shop" {
  group "web" {
    count = ${setting.hosts}
    constraint {
      distinct_hosts = true
    }
    update {
      max_parallel = ${setting.parallel}
      min_healthy_time = "${setting.minHealthySeconds}s"
      health_check = "checks"
    }
    network {
      port "http" {}
    }
    service {
      name = "shop"
      provider = "nomad"
      port = "http"
      check {
        type = "http"
        path = "/"
        interval = "${setting.checkIntervalSeconds}s"
        timeout = "1s"
      }
    }
    task "server" {
      driver = "raw_exec"
      artifact {
        source = "${artifactUrl}"
      }
      env {
        HOST = "\${NOMAD_IP_http}"
        PORT = "\${NOMAD_PORT_http}"
      }
      config {
        command = "${command}"
        args = ${JSON.stringify(args)}
      }
    }
  }
}
`
}
