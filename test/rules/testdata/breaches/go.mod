module example.com/breaches

go 1.26
