#!/bin/bash
# Provides Debian unstable's Slurm without installing it. Needs Debian with an older Slurm, and root.
#   current-slurm.sh download DIRECTORY         unpacks Slurm and its libraries into DIRECTORY
#   current-slurm.sh run DIRECTORY COMMAND...   runs a command in a chroot, where they replace the host's
set -euo pipefail
action=$1
directory=$(realpath -m "$2")
shift 2

fail() {
  echo "$0: $*" >&2
  exit 1
}

# Nothing is ever mounted below DIRECTORY, so it is safe to remove.
download() {
  local codename mirror package

  codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $codename" | sed -n 1p)
  [ -n "$mirror" ] || fail "apt's sources have no mirror for $codename"

  rm -rf "$directory"/{apt,files}
  mkdir -p "$directory"/{apt/{lists,archives}/partial,files}
  cd "$directory/apt"

  # With its own empty state, apt downloads every dependency and leaves the host's package lists alone.
  : >status
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror unstable main" >sources.list
  cat >apt.conf <<END
Dir::Etc::SourceList "$PWD/sources.list";
Dir::Etc::SourceParts "-";
Dir::State "$PWD";
Dir::State::status "$PWD/status";
Dir::Cache "$PWD";
#clear APT::Update;
END
  apt-get -c apt.conf -qq update --error-on=any
  apt-get -c apt.conf -qq install --download-only --no-install-recommends slurmctld slurmd slurm-client

  # The other packages, such as Perl and systemd, would replace parts of the host's programs.
  for package in archives/{slurm,lib,zlib,openssl}*.deb; do
    dpkg-deb --extract "$package" ../files
  done
  rm -rf "$directory/apt"
}

# The chroot is the host's file system with the packages laid over /usr, since the tests also need Go, Python and MPI.
run() {
  local root=$scratch/root plugins program old new

  mount --rbind / "$root"
  env --chdir="$directory" mount -t overlay overlay -o ro,lowerdir=files/usr:/usr "$root/usr"
  mount --bind "$scratch/etc" "$root/etc/slurm"

  # Slurm must not find the plugins that only the host's release has.
  plugins=$(cd "$directory/files" && echo usr/lib/*/slurm-wlm)
  mount --bind -o ro "$directory/files/$plugins" "$root/$plugins"

  old=$(SLURM_CONF=$scratch/etc/slurm.conf sbatch -V)
  for program in sbatch slurmctld slurmd; do
    new=$(chroot "$root" "$program" -V)
    dpkg --compare-versions "${new##* }" gt "${old##* }" || fail "$program in the chroot is $new, which is not newer than the host's $old"
  done
  echo "Using $new instead of the host's $old."

  exec chroot "$root" env --chdir="$PWD" "$@"
}

case $action in
  download)
    download
    ;;
  run)
    # The mounts exist only in the child's namespace. Even so, their directory is not removed recursively.
    scratch=$(mktemp -d)
    trap 'rm "$scratch/etc/slurm.conf"; rmdir "$scratch"/{etc,root,}' EXIT
    mkdir -m 755 "$scratch"/{etc,root}

    # Without a configuration, every Slurm command looks up a controller in DNS, even for --version.
    # No controller serves this one: each test starts its own.
    printf '%s\n' ClusterName=none SlurmctldHost=localhost >"$scratch/etc/slurm.conf"
    unset SLURM_CONF

    unshare --mount --propagation private bash -euo pipefail -c \
      "$(declare -p directory scratch; declare -f fail run); run \"\$@\"" "$0" "$@"
    ;;
  *)
    fail "unknown action \"$action\"; use download or run"
    ;;
esac
