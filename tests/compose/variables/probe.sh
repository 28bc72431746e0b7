up
inside app 'env | grep ^V_ | sort'
