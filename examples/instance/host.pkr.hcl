# Boots a disk from examples/machine/build, and makes a web server of it. "build" sets the variables.

variable "version" { type = string }
variable "base_disk" { type = string }
variable "output" { type = string }
variable "private_key_file" { type = string }
variable "public_key" { type = string }
variable "accelerator" { type = string }
variable "ovmf_code" { type = string }
variable "ovmf_vars" { type = string }

source "qemu" "host" {
  iso_url          = var.base_disk
  iso_checksum     = "none"
  disk_image       = true
  skip_resize_disk = true
  format           = "raw"
  output_directory = var.output
  vm_name          = "disk.img"

  accelerator  = var.accelerator
  machine_type = "q35"
  memory       = 1024
  headless     = true
  boot_wait    = "1s"

  # The disk needs UEFI and NVMe, for which this Packer has no settings.
  qemuargs = [
    ["-drive", "if=pflash,format=raw,readonly=on,file=${var.ovmf_code}"],
    ["-drive", "if=pflash,format=raw,snapshot=on,file=${var.ovmf_vars}"],
    ["-drive", "if=none,id=disk,format=raw,file=${var.output}/disk.img"],
    ["-device", "nvme,drive=disk,serial=disk,bootindex=0"],
    ["-device", "virtio-net,netdev=user.0"],
    ["-device", "virtio-rng-pci"],
    ["-netdev", "user,id=user.0,restrict=on,hostfwd=tcp:127.0.0.1:{{ .SSHHostPort }}-:22"],
    ["-smbios", "type=11,value=io.systemd.credential:packer.key=${var.public_key}"],
  ]

  ssh_username           = "root"
  ssh_private_key_file   = var.private_key_file
  ssh_timeout            = "10m"
  ssh_handshake_attempts = 100
  shutdown_command       = "systemctl poweroff"
}

build {
  sources = ["source.qemu.host"]

  provisioner "file" {
    source      = "${path.root}/files"
    destination = "/tmp"
  }

  provisioner "shell" {
    script           = "${path.root}/provision"
    environment_vars = ["VERSION=${var.version}"]
  }
}
