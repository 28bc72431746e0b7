show() {
  inside app 'grep -r . /conf/* /data | sort'
  # Prometheus reads every file that `rules/*` matches, also a hidden one.
  inside app 'find /conf -type f -exec grep -hv "^#" {} + | sort'
  inside proxy 'grep -r . /proxy.conf /site.txt /media | sort'
}
up
show
inside app 'echo task | tee /conf/written /conf/new /data/rows /media/picture'
for file in conf/edited conf/added proxy.conf site.txt; do echo second >"$project/$file"; done
up
show
